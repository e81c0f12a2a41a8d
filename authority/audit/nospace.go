package audit

import "github.com/chancery-project/chancery/fsm/osfile"

// reserveDisk releases reserved space and retries when the disk is full. It never retries a sync.
type reserveDisk struct {
	disk
	release func() error
}

func (d reserveDisk) create(path string) (file, error) {
	var f file
	err := osfile.RetryIfFull(d.release, func() (err error) {
		f, err = d.disk.create(path)
		return err
	})
	if err != nil {
		return nil, err
	}
	return reserveFile{f, d.release}, nil
}

type reserveFile struct {
	file
	release func() error
}

func (f reserveFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = osfile.RetryIfFull(f.release, func() (err error) {
		n, err = f.file.WriteAt(p, offset)
		return err
	})
	return n, err
}
