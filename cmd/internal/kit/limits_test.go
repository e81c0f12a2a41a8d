package kit

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func unmarshalContent[D Document](d D, content string) error {
	file := fmt.Appendf(nil, `{"chancery":%q,"sha256":%q,"content":%s}`, d.kind().name, fingerprintOf([]byte(content)), content)
	_, err := Unmarshal("f", file, d)
	return err
}

func TestUnmarshalLimits(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }
	request := new(Request)
	for content, want := range map[string]string{
		`{"transfers":` + list("{}", 40_000) + `}`:                         `"transfers" has more than`,
		`{"TRANSFERS":` + list("null", 40_000) + `}`:                       `"TRANSFERS" has more than`,
		`{"nodes":` + list("{}", 2000) + `}`:                               `"nodes" has more than`,
		`{"cas":[{"holders":` + list(`""`, 2000) + `}]}`:                   `"holders" has more than`,
		`{"escrow":{` + strings.Repeat(`"a":"",`, 40_000) + `"b":""}}`:     `"escrow" has more than`,
		`{"cas":[{"certificate":"` + strings.Repeat("A", 2<<20+4) + `"}]}`: `"certificate" is longer than`,
		`{"keys":` + list(`{"lacking":`+list("0", 1000)+`}`, 2100) + `}`:   "values",
	} {
		wantError(t, unmarshalContent(request, content), want)
		if !reflect.DeepEqual(request, new(Request)) {
			t.Errorf("%.30s was decoded before it was rejected", content)
		}
	}
	wantError(t, unmarshalContent(new(Response), `{"copies":`+list("{}", 40_000)+`}`), `"copies" has more than`)
	wantError(t, unmarshalContent(new(Public), `{"permit_dns":`+list(`""`, 2000)+`}`), `"permit_dns" has more than`)
}

// The limits must not reject a request that fits in MaxDocumentSize.
func TestLimitsExceedRealRequests(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.addTransfer("tls", "n2", "n2")
	response := c.ceremony(t, k).response
	ca, kid := c.CAs[0], c.CAs[0].KID
	ca.PublicKey = spkiOf(c.keys["tls"])
	// The items that a request contains for one item of each list.
	for field, items := range map[string][]any{
		"keys":         {c.Keys[0]},
		"cas":          {ca},
		"parent_crls":  {ca, response.Certificates[0].DER, response.CRL},
		"csrs":         {ca, c.CSRs[kid]},
		"certificates": {ca, c.CSRs[kid]},
		"escrow":       {c.Transfers[0], c.Escrow[kid]},
		"transfers":    {c.Transfers[0]},
		"copies":       {c.Transfers[0]},
	} {
		size := 0
		for _, item := range items {
			size += len(must(json.MarshalIndent(item, "      ", "  "))) // as Marshal indents it
		}
		if fit := MaxDocumentSize / size; fit > longLists[field] {
			t.Errorf("%d items of %s fit in a request, but the limit is %d", fit, field, longLists[field])
		}
	}
}
