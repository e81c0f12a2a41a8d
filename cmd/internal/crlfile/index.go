package crlfile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/transport/wire"
)

var errWrongCRL = errors.New("the server sent another CRL than its index lists")

func parseIndex(body []byte) (listing, error) {
	l := listing{ETag: wire.CRLIndexETag(body)}
	if err := json.Unmarshal(body, &l.CRLIndex); err != nil {
		return l, fmt.Errorf("parse the index of CRLs: %w", err)
	}
	if len(l.CRLs) == 0 {
		return l, errors.New("the index lists no CRLs")
	}
	room := int64(MaxFile)
	for _, entry := range l.CRLs {
		if digest, err := hex.DecodeString(entry.SHA256); err != nil || len(digest) != sha256.Size || entry.SizeBytes <= 0 {
			return l, errors.New("the index lists an invalid digest or size")
		}
		if room -= entry.SizeBytes; room < 0 {
			return l, fmt.Errorf("the CRLs are larger than %d MiB", MaxFile>>20)
		}
	}
	return l, nil
}

// fetchIndexed returns the CRLs of an index, and downloads those that no other server has sent.
// With an error, it returns those that it has.
func (s *server) fetchIndexed(ctx context.Context, entries []wire.IndexedCRL, t *turns) ([][]byte, error) {
	if ders, missing := s.cache.resolve(entries); len(missing) == 0 {
		return ders, nil
	}
	t.take(ctx)
	defer t.pass()
	var err error
	_, missing := s.cache.resolve(entries)
	for ; len(missing) > 0 && err == nil; missing = missing[1:] {
		err = s.fetchCRL(ctx, missing[0])
	}
	if isAbsent(err) || errors.Is(err, errWrongCRL) { // a proxy may forward only the bundle's path
		var whole listing
		whole, err = s.fetchListing(ctx, http.Header{}, listing{})
		entries = append(whole.CRLs, entries...)
	}
	ders, missing := s.cache.resolve(entries)
	if err == nil && len(missing) > 0 {
		err = errWrongCRL
	}
	return ders, err
}

// fetchCRL adds a CRL to the cache. If a patch fails, it downloads the whole CRL.
func (s *server) fetchCRL(ctx context.Context, entry wire.IndexedCRL) error {
	if base := s.cache.patchBase(s.source, entry.Series); base != nil {
		err := s.fetchDER(ctx, entry, base)
		if _, refused := errors.AsType[*statusError](err); err == nil || refused {
			return err
		}
	}
	return s.fetchDER(ctx, entry, nil)
}

// fetchDER makes one request for a CRL, and accepts a patch if base is not nil.
func (s *server) fetchDER(ctx context.Context, entry wire.IndexedCRL, base []byte) error {
	header := http.Header{}
	if base != nil {
		sum := sha256.Sum256(base)
		header.Set("Accept-Encoding", wire.PatchEncoding)
		header.Set("Available-Dictionary", ":"+base64.StdEncoding.EncodeToString(sum[:])+":")
	}
	resp, err := s.request(ctx, http.MethodGet, s.below(entry.SHA256+".der"), header)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	der, err := io.ReadAll(io.LimitReader(resp.Body, entry.SizeBytes+1))
	if err == nil && base != nil && resp.Header.Get("Content-Encoding") == wire.PatchEncoding {
		der, err = applyPatch(base, der)
	}
	if err != nil {
		return err
	}
	if int64(len(der)) != entry.SizeBytes || digestOf(der) != entry.SHA256 {
		return errWrongCRL
	}
	s.cache.add(der)
	return nil
}

// applyPatch decodes a dcz response. The result is limited to the window size of RFC 9842.
func applyPatch(base, patch []byte) ([]byte, error) {
	sum := sha256.Sum256(base)
	frame, ok := bytes.CutPrefix(patch, append([]byte(wire.PatchMagic), sum[:]...))
	if !ok {
		return nil, errors.New("the patch is for another CRL")
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderDictRaw(0, base), zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxMemory(uint64(wire.MaxPatchedSize(int64(len(base))))))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(frame, nil)
}
