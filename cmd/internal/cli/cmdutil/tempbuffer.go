package cmdutil

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// maxTempMemory is the size at which a TempBuffer moves its content to a file.
const maxTempMemory = 1 << 20

// A TempBuffer stores data of any size in a temporary file. Where no such file can be created, as in a
// container with a read-only root, the data stays in memory. The zero value is empty.
type TempBuffer struct {
	memory bytes.Buffer // what follows the content of file
	file   *os.File
	noFile bool // creating the file has failed
}

// Write appends p.
func (b *TempBuffer) Write(p []byte) (int, error) {
	b.memory.Write(p)
	if b.memory.Len() < maxTempMemory || !b.createFile() {
		return len(p), nil
	}
	if _, err := b.memory.WriteTo(b.file); err != nil {
		return 0, fmt.Errorf("store the result until it is complete: %w; set TMPDIR to a directory with more space", err)
	}
	return len(p), nil
}

// createFile reports whether the buffer has a file.
func (b *TempBuffer) createFile() bool {
	if b.file != nil || b.noFile {
		return !b.noFile
	}
	file, err := os.CreateTemp("", ".chancery-output-*")
	if err != nil {
		b.noFile = true
		return false
	}
	// Without a name, the file cannot outlast a killed process. Windows refuses this, so Close tries again.
	_ = os.Remove(file.Name())
	b.file = file
	return true
}

// Reader returns the content. The buffer must not be written afterwards.
func (b *TempBuffer) Reader() (io.Reader, error) {
	if b.file == nil {
		return &b.memory, nil
	}
	_, err := b.file.Seek(0, io.SeekStart)
	return io.MultiReader(b.file, &b.memory), err
}

// Close discards the content.
func (b *TempBuffer) Close() {
	if b.file != nil {
		_ = b.file.Close() // nobody needs its content anymore
		_ = os.Remove(b.file.Name())
	}
	*b = TempBuffer{}
}
