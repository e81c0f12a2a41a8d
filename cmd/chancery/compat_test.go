package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestEventCSVEndsWithID(t *testing.T) {
	for _, command := range []string{"events", "key history ci"} {
		got := against(t, func(w http.ResponseWriter, _ *http.Request) {
			respond(w, wire.List[wire.Event]{Items: []wire.Event{{ID: "1-12"}}})
		}, command+" -o csv")
		header, row, _ := strings.Cut(got.out, "\n")
		if header != "at,kind,subject,node,by,change,reason,epoch,index,kid,request,detail,id" || !strings.HasSuffix(row, ",1-12\n") || strings.Count(row, ",") != 12 {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

func TestCertOfAcceptsLoneSelfSignedCertificate(t *testing.T) {
	f := newFolder(t)
	for _, tt := range []struct {
		name, content string
		accepted      bool
	}{
		{"alone", f.ca, true},
		{"with its key", f.key + f.ca, true},
		{"CA bundle", f.ca + newFolder(t).ca, false},
	} {
		var request wire.AddPrincipal
		got := against(t, func(w http.ResponseWriter, r *http.Request) {
			if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
				t.Error(err)
			}
			respond(w, wire.Operation{Reached: wire.Committed, Committed: &wire.Reached{At: 1}, Complete: true})
		}, "principal add web --wait committed --cert-of "+f.write(t, "cert.pem", tt.content))
		if (got.code == 0) != tt.accepted || (len(request.Certs) == 1) != tt.accepted {
			t.Errorf("%s: sent %v: %+v", tt.name, request.Certs, got)
		}
	}
}

func TestVerifyReportsDamagedSignatureAsInvalid(t *testing.T) {
	f := newFolder(t)
	message := f.write(t, "message", "hello")
	for _, damaged := range []string{"", "\x30\x45\x02\xff", "not a signature", `{"signature":`} {
		for _, mode := range []string{"", " --offline --jwks " + f.write(t, "jwks", `{"keys":[]}`)} {
			got := against(t, http.NotFound, "verify ci -o json --in "+message+" --sig "+f.write(t, "sig", damaged)+mode)
			if got.code != exitRefused || !json.Valid([]byte(got.out)) || !strings.Contains(got.out, `"valid": false`) {
				t.Errorf("%q%s: %+v", damaged, mode, got)
			}
		}
	}
}
