package audit

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/cryptobyte"
)

// The encoding of a summary, in the notation of RFC 8446. Times are Unix milliseconds.
//
//	uint8  version
//	opaque header<0..2^16-1>
//	uint64 sealed_at, certificates
//	uint64 settled<0..8>
//	block  blocks<0..2^24-1>
//	group  groups[]                  up to the end
//
//	block: uint32 size, plain_size, records; uint64 min_at, max_at; opaque hash[64]
//	group: opaque key<0..255>, kid<0..255>, principal<0..2^16-1>, day[10];
//	       uint64 version, blocks, records, released; uint64 unpaired<0..2^24-1>

var errSummaryForm = errors.New("has an unreadable summary")

func (s *summary) marshal() ([]byte, error) {
	var b cryptobyte.Builder
	b.AddUint8(sealedVersion)
	b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(s.Header) })
	b.AddUint64(uint64(s.SealedAt))
	b.AddUint64(uint64(s.Certificates))
	b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) {
		if s.Settled != nil {
			b.AddUint64(*s.Settled)
		}
	})
	b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) {
		for _, block := range s.Blocks {
			b.AddUint32(block.Size)
			b.AddUint32(block.PlainSize)
			b.AddUint32(block.Records)
			b.AddUint64(uint64(block.MinAt))
			b.AddUint64(uint64(block.MaxAt))
			b.AddBytes(block.Hash[:])
		}
	})
	b.AddBytes(s.Groups)
	return b.Bytes()
}

func (s *summary) unmarshal(in cryptobyte.String) error {
	var version uint8
	if in.ReadUint8(&version) && version != sealedVersion {
		return fmt.Errorf("has sealed format %d, but this program reads format %d", version, sealedVersion)
	}
	var header, settled, blocks cryptobyte.String
	if !in.ReadUint16LengthPrefixed(&header) || !readInt64(&in, &s.SealedAt) || !in.ReadUint64((*uint64)(&s.Certificates)) ||
		!in.ReadUint8LengthPrefixed(&settled) || !in.ReadUint24LengthPrefixed(&blocks) {
		return errSummaryForm
	}
	s.Header, s.Groups = header, in
	if !settled.Empty() {
		if s.Settled = new(uint64); !settled.ReadUint64(s.Settled) {
			return errSummaryForm
		}
	}
	for !blocks.Empty() {
		var b block
		if !blocks.ReadUint32(&b.Size) || !blocks.ReadUint32(&b.PlainSize) || !blocks.ReadUint32(&b.Records) ||
			!readInt64(&blocks, &b.MinAt) || !readInt64(&blocks, &b.MaxAt) || !blocks.CopyBytes(b.Hash[:]) {
			return errSummaryForm
		}
		s.Blocks = append(s.Blocks, b)
	}
	return nil
}

func readInt64(in *cryptobyte.String, out *int64) bool {
	var n uint64
	ok := in.ReadUint64(&n)
	*out = int64(n)
	return ok
}

func marshalGroups(groups []group) ([]byte, error) {
	var b cryptobyte.Builder
	for _, g := range groups {
		b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(g.Key)) })
		b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(g.KID)) })
		b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(g.Principal)) })
		b.AddBytes([]byte(g.Day))
		for _, n := range []uint64{g.Version, uint64(g.Blocks), g.Records, g.Released} {
			b.AddUint64(n)
		}
		b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) {
			for _, seq := range g.Unpaired {
				b.AddUint64(seq)
			}
		})
	}
	return b.Bytes()
}

// unmarshalGroups returns the groups that the filter selects.
func unmarshalGroups(in cryptobyte.String, filter *Filter) (groups []group, err error) {
	for !in.Empty() {
		var g group
		var key, kid, principal, unpaired cryptobyte.String
		var day []byte
		if !in.ReadUint8LengthPrefixed(&key) || !in.ReadUint8LengthPrefixed(&kid) || !in.ReadUint16LengthPrefixed(&principal) ||
			!in.ReadBytes(&day, len(time.DateOnly)) || !in.ReadUint64(&g.Version) || !in.ReadUint64((*uint64)(&g.Blocks)) ||
			!in.ReadUint64(&g.Records) || !in.ReadUint64(&g.Released) || !in.ReadUint24LengthPrefixed(&unpaired) {
			return nil, errSummaryForm
		}
		if filter.Key != "" && filter.Key != string(key) { // most groups, so before anything is allocated
			continue
		}
		g.Key, g.KID, g.Principal, g.Day = string(key), string(kid), string(principal), string(day)
		for seq := uint64(0); unpaired.ReadUint64(&seq); {
			g.Unpaired = append(g.Unpaired, seq)
		}
		if filter.matchesUse(g.Key, g.Version, g.KID, g.Principal) {
			groups = append(groups, g)
		}
	}
	return groups, nil
}
