package api

import (
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// reportPage reads the requested format and page size of a report about all keys.
func (c *call) reportPage() (format string, limit int, err error) {
	if format, err = c.reportFormat(); err != nil {
		return "", 0, err
	}
	if limit, err = c.limit(); err != nil {
		return "", 0, err
	}
	if format == "csv" && c.query.Get(wire.QueryLimit) == "" {
		limit = int(^uint(0) >> 1) // a file contains everything
	}
	return format, limit, nil
}

var inventoryColumns = []string{"key", "purpose", "alg", "bits", "owner", "business_reason", "version", "state", "node", "kid", "condition",
	"driver", "cka_id", "attributes", "extractable", "created_at", "activated_at", "in_trust_set", "overdue", "provenance", "escrow_key_sha256"}

// inventoryCSV writes the report in the format of RFC 4180. Owners and reasons are free text,
// so a cell that a spreadsheet would read as a formula begins with an apostrophe.
func inventoryCSV(items []wire.InventoryItem) (any, error) {
	rows := [][]string{inventoryColumns}
	for _, i := range items {
		extractable := ""
		if i.Extractable != nil {
			extractable = strconv.FormatBool(*i.Extractable)
		}
		rows = append(rows, []string{i.Key, string(i.Purpose), string(i.Alg), strconv.Itoa(i.Bits), cell(i.Owner), cell(i.BusinessReason),
			strconv.FormatUint(i.Version, 10), i.State.String(), i.Node, string(i.KID), i.Condition.String(), string(i.Driver), i.CKAID,
			cell(strings.Join(i.Attributes, " ")), extractable, i.CreatedAt.String(), i.ActivatedAt.String(), strconv.FormatBool(i.InTrustSet), strconv.FormatBool(i.Overdue),
			string(i.Provenance), i.EscrowKeySHA256})
	}
	return csvOf(rows)
}

func cell(s string) string {
	if strings.IndexAny(strings.TrimLeft(s, " "), "=+-@\t\r＝＋－＠") == 0 {
		return "'" + s
	}
	return s
}
