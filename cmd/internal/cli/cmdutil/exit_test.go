package cmdutil_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// TestForeignCAHint: a restored cluster has a new CA, and old clients are told where to get it.
func TestForeignCAHint(t *testing.T) {
	foreign := "n1: the server's certificate is not by the cluster's CA: x509: certificate signed by unknown authority"
	if e := cmdutil.DescribeError(&client.Unavailable{Tried: []string{foreign, "n2: connection refused"}, Err: errors.New("connection refused")}); !strings.Contains(e.Hint, "chancery cluster ca --config") {
		t.Errorf("hint %q", e.Hint)
	}
}

func TestDifferentClusterHint(t *testing.T) {
	e := cmdutil.DescribeError(&client.Unavailable{Tried: []string{"n1: the server's certificate is not by the cluster's CA"}, DifferentCluster: true})
	if !strings.Contains(e.Hint, "different cluster") || !strings.Contains(e.Hint, "chancery restore") || e.Exit != cmdutil.ExitUnavailable {
		t.Errorf("got %+v", e)
	}
}
