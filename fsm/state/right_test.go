package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Nodes refuse at every format. Apply must agree with older nodes until format 7.
func TestRevokedPersonCannotSign(t *testing.T) {
	for format, recorded := range map[uint64]state.Code{command.Format6: state.OK, command.Format7: state.Denied} {
		f := newFixtureWithFormat(t, format).active(1)
		f.ok(ssoProvider())
		f.ok(job(t, "engineers", "github groups=eng"))
		admission := lifecycle.Admission{Index: f.l.View().Position().Index, IDP: "github", ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)}
		f.ok(revokeSources(personCarol.Source()))
		for person, want := range map[lifecycle.PersonID]state.Lack{personCarol: state.LacksToken, personErin: 0} {
			if got := f.l.View().RightToSign(state.SigningRequest{Node: f.nodes[0], Key: ci, Principal: "engineers", Person: person, Admission: admission}).Lacks; got != want {
				t.Errorf("format %d: %s lacks %b, want %b", format, person, got, want)
			}
		}
		o := f.ok(&command.RecordSignatures{Node: f.nodes[0], Groups: []command.SignatureGroup{{Key: ci, Version: 1, KID: f.instance(1, 0).KID, Principal: "engineers",
			Person: personCarol, Admission: admission, Items: []command.SignatureItem{{TBS: make([]byte, 32), Sig: make([]byte, 32)}}}}})
		if o.Groups[0].Code != recorded {
			t.Errorf("format %d: recording gives %q, want %q", format, o.Groups[0].Code, recorded)
		}
	}
}
