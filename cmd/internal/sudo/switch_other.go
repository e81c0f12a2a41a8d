//go:build unix && !linux

package sudo

import "errors"

// CanSwitch reports false, because only Linux has file permissions per thread.
func CanSwitch() bool { return false }

// Switch is not supported on this platform.
func Switch(User) error { return errors.ErrUnsupported }

// DropRoot does nothing on this platform.
func DropRoot() error { return nil }

// AsCaller runs f.
func AsCaller(f func() error) error { return f() }
