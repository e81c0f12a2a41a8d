package kit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
)

// The size limit of a document does not bound the memory that it needs: three bytes of JSON can
// become a struct of hundreds, and so can two bytes of DER. These limits do. A cluster's documents
// reach MaxDocumentSize before they reach one of them.
const (
	maxItems      = 16 * command.MaxNodes     // of a list or object that longLists omits
	maxValues     = MaxDocumentSize / 16      // in a document; each takes an indented line
	maxStringSize = 2 * command.MaxEntryBytes // the longest is a CRL in base64, which fits in a log entry
)

// longLists has the limits of the fields that grow with the number of keys and issuers. Each divisor
// is less than the bytes that one item adds to a request.
var longLists = map[string]int{
	"keys":         MaxDocumentSize / 200,
	"cas":          MaxDocumentSize / 400,
	"parent_crls":  MaxDocumentSize / 1024, // with its CA
	"csrs":         MaxDocumentSize / 512,
	"certificates": MaxDocumentSize / 512,
	"escrow":       MaxDocumentSize / 1024,
	"transfers":    MaxDocumentSize / 1024,
	"copies":       MaxDocumentSize / 1024,
}

// checkLimits scans valid JSON without storing its values.
func checkLimits(content []byte) error {
	l := limiter{Decoder: json.NewDecoder(bytes.NewReader(content))}
	l.UseNumber()
	return l.checkValue("content")
}

type limiter struct {
	*json.Decoder
	values int
}

// checkValue consumes the next value, which belongs to the given field.
func (l *limiter) checkValue(field string) error {
	if l.values++; l.values > maxValues {
		return fmt.Errorf("it has more than %d values", maxValues)
	}
	token, err := l.Token()
	if s, _ := token.(string); len(s) > maxStringSize {
		return fmt.Errorf("a value in %.40q is longer than %d bytes", field, maxStringSize)
	}
	open, nested := token.(json.Delim)
	if !nested {
		return err
	}
	for n, limit := 1, cmp.Or(longLists[field], maxItems); l.More(); n++ {
		if n > limit {
			return fmt.Errorf("%.40q has more than %d items", field, limit)
		}
		member := field
		if open == '{' {
			if token, err = l.Token(); err != nil {
				return err
			}
			member, _ = token.(string)
		}
		if err := l.checkValue(member); err != nil {
			return err
		}
	}
	_, err = l.Token() // the closing delimiter
	return err
}
