package scancmd

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// startProgress shows how much has been scanned. The bar appears once the size of the sources is
// known. That is measured in the background, so that a large directory does not delay the scan.
func startProgress(ctx context.Context, s *cmdutil.Session, sources []string) *cmdutil.Progress {
	const label = "scanning"
	progress := s.StartProgress(label)
	if visible := progress.Setf(label); visible && !slices.Contains(sources, "-") {
		go func() { progress.SetTotal(totalSize(ctx, sources)) }()
	}
	return progress
}

// totalSize estimates how many bytes a scan of the sources reads. It ignores URLs and unreadable files.
func totalSize(ctx context.Context, sources []string) (total int64) {
	for _, source := range sources {
		if info, err := os.Stat(source); err == nil && info.IsDir() {
			source += string(filepath.Separator) // follow a link, as the scan does
		}
		_ = filepath.WalkDir(source, func(path string, _ fs.DirEntry, _ error) error { // it fails only if ctx ends
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
				if path == source || info.Size() <= maxFileSize || filepath.Ext(path) == ".pack" {
					total += info.Size()
				}
			}
			return ctx.Err()
		})
	}
	return total
}
