package deprecated

import (
	"fmt"
	"testing"
)

func TestLogKeepsLatestTime(t *testing.T) {
	var l Log
	r := Request{Kind: ClaimType, Key: "web", Name: "sub", Caller: "app"}
	l.Add(r, 1)
	l.Add(r, 2)
	if got := l.Report(); len(got.Records) != 1 || got.Records[0] != (Record{r, 2}) || got.Incomplete {
		t.Errorf("got %+v", got)
	}
}

func TestLogIsBounded(t *testing.T) {
	var l Log
	for i := range 2 * maxRecords {
		l.Add(Request{Kind: UnknownSSHRole, Key: "people", Name: fmt.Sprint("role", i), Caller: "app"}, 1)
	}
	if got := l.Report(); len(got.Records) != maxRecordsPerCaller || !got.Incomplete {
		t.Errorf("one caller has %d records, incomplete: %t", len(got.Records), got.Incomplete)
	}
	for i := range 2 * maxRecords {
		l.Add(Request{Kind: UnknownSSHRole, Key: "people", Name: "ops", Caller: fmt.Sprint("app", i)}, 1)
	}
	if got := len(l.Report().Records); got != maxRecords {
		t.Errorf("got %d records, want %d", got, maxRecords)
	}
}
