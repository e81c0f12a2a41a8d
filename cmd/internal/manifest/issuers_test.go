package manifest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A node that claims an older format keeps the custody out of the request, and could then plan a shared CA.
func TestDeclinedSharedCAIsNotSigned(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		sharing := &command.Sharing{Sharing: lifecycle.Sharing{EscrowKey: []byte("the kit's key")}}
		shared := &command.CreateIssuer{Of: lifecycle.IssuingIssuer, Key: command.CreateKey{Name: "lab", Custody: lifecycle.Shared, Sharing: sharing}}
		refusal := wire.Errorf(wire.SignatureRequired, "sign it")
		refusal.Signing = &wire.SigningInputs{Cluster: "c1", Epoch: 1, Actor: "admin", Kind: uint16(command.KindCreateIssuer), Plan: command.Marshal(shared)}
		w.WriteHeader(refusal.HTTPStatus())
		if err := json.NewEncoder(w).Encode(refusal); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	conn, err := client.New(client.Config{Addrs: []string{node.URL}, Token: "chy_test"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	s := stateOf(t, cluster, "admin")
	s.format = command.Format9
	plan := mustPlan(t, `issuers.lab = { parent = "top", custody = "distributed", `+owned+` }`, s)
	_, err = plan.Changes[0].Send(t.Context(), conn, "")
	if err == nil || !strings.Contains(err.Error(), "planned a shared CA") {
		t.Errorf("got error %v, want a refusal to sign a shared CA", err)
	}
}
