package cmdutil

import (
	"bytes"
	"io"
	"os"
)

// maxTempMemory is the size at which a TempBuffer moves its content to a file.
const maxTempMemory = 1 << 20

// A TempBuffer stores data of any size in a temporary file. What that file cannot take stays in memory,
// as in a container whose /tmp is read-only or small. The zero value is empty.
type TempBuffer struct {
	memory bytes.Buffer // what follows the content of file
	file   *os.File
	failed bool // the file could not be created or written
}

// Write appends p, and never fails.
func (b *TempBuffer) Write(p []byte) (int, error) {
	b.memory.Write(p)
	if b.memory.Len() >= maxTempMemory && !b.failed {
		b.failed = b.moveToFile() != nil
	}
	return len(p), nil
}

// moveToFile leaves the bytes that it cannot write in memory.
func (b *TempBuffer) moveToFile() error {
	if b.file == nil {
		file, err := os.CreateTemp("", ".chancery-output-*")
		if err != nil {
			return err
		}
		// Without a name, the file cannot outlast a killed process. Windows refuses this, so Close tries again.
		_ = os.Remove(file.Name())
		b.file = file
	}
	_, err := b.memory.WriteTo(b.file)
	return err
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
