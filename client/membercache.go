package client

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/transport/wire"
)

// memberCache stores the last verified member list for one CA file. The zero value stores nothing.
type memberCache struct {
	path   string
	bundle string // fingerprint of the CAs in the CA file
}

type cachedMembers struct {
	Bundle  string          `json:"bundle"`
	List    wire.MemberList `json:"list"`
	Retired []string        `json:"retired_addrs,omitempty"`
}

func newMemberCache(dir, caFile string, file *memberView) memberCache {
	abs, err := filepath.Abs(caFile)
	if dir == "" || caFile == "" || err != nil || !file.learns() {
		return memberCache{}
	}
	var bundle []byte
	for _, ca := range file.nodeCAs {
		bundle = append(bundle, ca.Raw...)
	}
	if len(file.voters) < len(file.nodeCAs) { // a recovery from one survivor changes nothing else
		for _, ca := range file.voters {
			bundle = append(bundle, ca.Raw...)
		}
	}
	name := sha256.Sum256([]byte(file.cluster + "\n" + abs))
	return memberCache{filepath.Join(dir, fmt.Sprintf("members-%x.json", name[:8])), wire.CAFingerprint(bundle)}
}

// load returns the cached view, or file if there is none. If the CA file has changed, it keeps only
// the addresses, so that replacing that file always resets what the client trusts.
func (c memberCache) load(file *memberView) (*memberView, error) {
	if c.path == "" {
		return file, nil
	}
	b, err := os.ReadFile(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return file, nil
	}
	if err != nil {
		return file, err
	}
	var cached cachedMembers
	if err := json.Unmarshal(b, &cached); err != nil {
		return file, fmt.Errorf("decode %s: %w", c.path, err)
	}
	v := *file
	v.members, v.retired = cached.List.Members, cached.Retired
	if cached.Bundle != c.bundle {
		return &v, nil
	}
	learned, err := v.with(&cached.List)
	if err != nil {
		return file, fmt.Errorf("read %s: %w", c.path, err)
	}
	return learned, nil
}

func (c memberCache) save(list *wire.MemberList, retired []string) error {
	if c.path == "" {
		return nil
	}
	b, err := json.Marshal(cachedMembers{c.bundle, *list, retired})
	if err != nil {
		return fmt.Errorf("encode the member list: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return err
	}
	// Package osfile would add a module to every program that uses the SDK.
	f, err := os.CreateTemp(filepath.Dir(c.path), ".members-*")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), c.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
