package audit

import (
	"bytes"
	"errors"
	"io"
)

// SegmentNames returns the file names of the segments in dir, in the order of the chain. Only
// the last one can still change. A sealed segment has the name that it had before.
func SegmentNames(dir string) (names []string, err error) {
	list, err := listSegments(dir)
	for _, s := range list {
		names = append(names, s.name)
	}
	return names, err
}

func copyLines(w io.Writer, f io.Reader, name string) error {
	buf := make([]byte, 2*maxLineBytes) // whole lines are written, and the rest is moved to the beginning
	for kept := 0; ; {
		n, err := f.Read(buf[kept:])
		part := buf[:kept+n]
		end := bytes.IndexByte(part, 0) >= 0
		if end {
			part = part[:bytes.IndexByte(part, 0)]
		}
		lines := bytes.LastIndexByte(part, '\n') + 1
		if _, err := w.Write(part[:lines]); err != nil {
			return err
		}
		kept = copy(buf, part[lines:])
		if end || err == io.EOF {
			return nil
		}
		if kept == len(buf) {
			return &BrokenError{File: name, Err: errors.New("has a line that is longer than any that is written")}
		}
		if err != nil {
			return err
		}
	}
}
