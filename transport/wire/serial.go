package wire

import (
	"fmt"
	"math/big"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var serialSeparators = strings.NewReplacer(":", "", "-", "", " ", "")

// ParseAnySerial parses the serial number of any CA as tools print it: hex digits in any case,
// with or without 0x, leading zeros, and colons, hyphens or spaces between them.
func ParseAnySerial(text string) (lifecycle.RawSerial, error) {
	const longest = 256
	if len(text) > longest {
		return "", fmt.Errorf("a serial number must have at most %d characters, got %d", longest, len(text))
	}
	digits := strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "0x")
	n, ok := new(big.Int).SetString(serialSeparators.Replace(digits), 16)
	if !ok || strings.HasPrefix(digits, "-") || strings.Contains(digits, "+") {
		return "", fmt.Errorf("serial number %.80q must be in hex", text)
	}
	// A DER integer is positive only if its first bit is zero.
	serial := lifecycle.NewRawSerial(n.FillBytes(make([]byte, n.BitLen()/8+1)))
	return serial, serial.Check()
}
