package cluster

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

var labAdminKey = ledgertest.PrincipalKey("admin")

// signAsAdmin returns a command for this member to propose, which the admin has signed against v.
func (m *member) signAsAdmin(v *state.View, body command.Body) (*command.Command, error) {
	cmd := &command.Command{Header: m.head(), Body: body}
	at, random := int64(cmd.Header.At), make([]byte, 6)
	rand.Read(random)
	cmd.Header.Actor, cmd.Header.RequestDigest = "admin", make([]byte, sha256.Size)
	cmd.Header.RequestID = fmt.Sprintf("%08x-%04x-7000-8000-%x", at>>16, at&0xffff, random)
	change, err := v.ChangeOf(cmd)
	if err != nil {
		return nil, err
	}
	statement, err := change.Statement()
	if err != nil {
		return nil, err
	}
	signature, err := sshsign.SignWith(labAdminKey, command.ChangeNamespace, statement)
	cmd.Header.Signatures = [][]byte{signature}
	return cmd, err
}

// mustAsAdmin commits a command with the admin's signature, and waits until the running members
// among those given have applied it.
func (l *lab) mustAsAdmin(body command.Body, among ...*member) {
	l.t.Helper()
	leader := l.leaderOf(among...)
	n := leader.node.Load()
	cmd, err := leader.signAsAdmin(n.View(), body)
	if err != nil {
		l.t.Fatal(err)
	}
	o, err := n.Propose(l.t.Context(), cmd)
	if err != nil || !o.OK() {
		l.t.Fatalf("%s: %v, %v", body.Kind(), err, o.Err())
	}
	l.awaitIndex(o.Index, among...)
}

func (l *lab) awaitIndex(index uint64, members ...*member) {
	l.t.Helper()
	for _, m := range members {
		if n := m.node.Load(); n != nil {
			l.eventually(fmt.Sprintf("%s at entry %d", m.name, index), func() bool { return n.View().Position().Index >= index })
		}
	}
}

// setSignedChanges changes the setting with the admin's signature.
func (l *lab) setSignedChanges(value lifecycle.SignedChanges, among ...*member) {
	l.t.Helper()
	v := l.leaderOf(among...).node.Load().View()
	if admin := v.Principal("admin"); len(admin.Certs) == 0 {
		l.mustAmong(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: admin.Grants,
			Certs: []string{ledgertest.KeyHash(labAdminKey)}}}, among...)
	}
	settings := v.Cluster().Settings
	settings.SignedChanges = value
	l.mustAsAdmin(&command.SetSettings{Settings: settings}, among...)
}

func TestCheckpointsUnderRequiredSignatures(t *testing.T) {
	for _, voters := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := watchful(t, voters)
				for _, m := range l.others(l.leader())[:(voters-1)/2] {
					m.crash()
				}
				l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
				leader := l.leader()
				index := leader.node.Load().View().Position().Index
				l.eventually("a checkpoint after the switch", func() bool { return leader.confirmed().Index > index })
				if rejected := leader.node.Load().View().Cluster().Rejected; rejected != nil {
					t.Errorf("an honest leader's entry was rejected: %+v", rejected)
				}
			})
		})
	}
}
