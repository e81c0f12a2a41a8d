package dev

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// throwawayKit returns the kit in the cluster's directory, which it creates if necessary.
func (o *Options) throwawayKit(founders kit.Founders) (*kit.Public, error) {
	public, err := kit.ReadPublic(filepath.Join(o.Dir, kit.PublicFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return kit.CreateThrowaway(o.Dir, founders)
	}
	return public, err
}
