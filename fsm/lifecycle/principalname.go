package lifecycle

import (
	"fmt"
	"strings"
)

// CheckPrincipalName is like CheckName, but also allows '.' and '_', as in first.last. A name
// cannot be a relative path, a hidden file or an option, and has no empty DNS label.
func CheckPrincipalName(s string) error {
	if s == "" || len(s) > MaxNameBytes {
		return CheckName("principal", s)
	}
	if strings.ContainsAny(s[:1], "-._") || strings.Trim(s, nameCharacters+"._") != "" {
		return fmt.Errorf("principal name %q: use a-z, 0-9, '-', '.' and '_', beginning with a letter or digit", s)
	}
	if strings.HasSuffix(s, ".") || strings.Contains(s, "..") {
		return fmt.Errorf("principal name %q must not end with a dot or contain two in a row", s)
	}
	return nil
}

// ExtendedPrincipalName reports whether a valid principal name requires state format 5.
func ExtendedPrincipalName(s string) bool { return strings.ContainsAny(s, "._") }
