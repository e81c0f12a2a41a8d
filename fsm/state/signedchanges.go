package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// A new cluster requires signed changes from its first entry. An upgraded one switches once that locks
// nobody out, unless an admin has chosen a value. The history that shows this has its own table, because
// a new revision of the cluster's or a principal's row would fail concurrent changes.

// TableSigningHistory has a lifecycle.SigningHistory by principal. It is empty before format 10.
const TableSigningHistory Table = "signinghistory"

func init() {
	entries[command.KindRequireSignatures] = &entry[*command.RequireSignatures]{apply: (*tx).requireSignatures, mayWithdraw: true, free: true}
}

// PendingSwitch describes what the automatic switch to signed_changes=required waits for.
type PendingSwitch struct {
	Earliest   lifecycle.Instant // if nobody makes another unsigned change
	AdminSigns bool              // an admin of all keys has signed a change, and can still sign
	Unsigned   []string          // the principals whose unsigned changes delay the switch
}

// Due reports whether the cluster may switch at the given time.
func (s *PendingSwitch) Due(now lifecycle.Instant) bool { return s.AdminSigns && now >= s.Earliest }

// PendingSwitch returns nil unless the cluster will switch to signed_changes=required by itself.
func (v *View) PendingSwitch(now lifecycle.Instant) *PendingSwitch { return v.tx().pendingSwitch(now) }

// awaitsSwitch reports whether the cluster was raised to format 10, and has no value for signed_changes.
func (r rows) awaitsSwitch() bool {
	c := r.Cluster()
	return c != nil && c.Format10At != 0 && c.Settings.SignedChanges == ""
}

func (x *tx) pendingSwitch(now lifecycle.Instant) *PendingSwitch {
	if !x.awaitsSwitch() {
		return nil
	}
	// Unsigned changes from before the raise were not recorded, so the wait starts there.
	pending := &PendingSwitch{Earliest: x.Cluster().Format10At.Add(lifecycle.SignedChangesWait)}
	for _, history := range list[lifecycle.SigningHistory](x.freeze(), TableSigningHistory, "") {
		p := x.principal(history.Principal)
		if p == nil {
			continue // a revoked principal makes no further changes
		}
		if end := history.UnsignedAt.Add(lifecycle.SignedChangesWait); history.UnsignedAt != 0 && now < end {
			pending.Earliest = max(pending.Earliest, end)
			pending.Unsigned = append(pending.Unsigned, p.Name)
		}
		if administers(p.Grants) && p.Name != x.offlineAdmin() && x.stillSigns(p, history.SignedWith, now) {
			pending.AdminSigns = true
		}
	}
	return pending
}

// stillSigns reports whether p, whose last signature was made with signedWith, still has that key, or has
// a token with a key that will not expire soon. A token's key cannot authorize a recovery, so it counts
// only beside a kit, which can.
func (x *tx) stillSigns(p *lifecycle.Principal, signedWith string, now lifecycle.Instant) bool {
	key, err := sshsig.ParseAuthorizedKey(signedWith)
	if err != nil || p.SSOOnly {
		return false
	}
	if hasOwnKey(x.withoutBlockedKeys(p), key) {
		return true
	}
	if x.Cluster().Kit == nil {
		return false
	}
	return slices.ContainsFunc(list[lifecycle.Token](x.freeze(), TableTokens, ""), func(t *lifecycle.Token) bool {
		return t.Principal == p.Name && t.SignsChanges(now.Add(lastingToken))
	})
}

// recordSigning updates the actor's history before the handler of a command runs. If the handler
// refuses the command, the update is discarded with it.
func (x *tx) recordSigning(body command.Body) {
	if !x.awaitsSwitch() {
		return
	}
	if p := x.principal(x.head.Actor); p == nil || !x.willNeedSignature(p, body) {
		return
	}
	history := lifecycle.SigningHistory{Principal: x.head.Actor}
	if old := get[lifecycle.SigningHistory](x.hot, TableSigningHistory, history.Principal); old != nil {
		history = *old
	}
	if x.statement == nil {
		history.UnsignedAt = x.now()
	} else if key, err := sshsig.ClaimedSigner(x.head.Signatures[0]); err == nil { // checkCaller has verified it
		history.SignedWith = key.String()
	}
	put(x, TableSigningHistory, history.Principal, &history)
}

// willNeedSignature reports whether p would have to sign a command after the switch.
func (x *tx) willNeedSignature(p *lifecycle.Principal, body command.Body) bool {
	switch c := body.(type) {
	case *command.BeginEpoch: // its signature is not in the header
		return false
	case *command.AddToken:
		// Apply accepts an admin's unsigned token for itself, but the leader refuses the request.
		// Clients sign a login only after the switch.
		isLogin := c.Label == command.LoginLabel && x.head.Source.Kind() == lifecycle.FromSSHKey
		isSession := c.Label == lifecycle.SessionLabel && c.ExpiresAt <= x.now().Add(lifecycle.Day)
		if !isLogin && !isSession && permission.Holds(p, permission.TokenEdit, "") {
			return true
		}
	}
	return declared(body).classOf(x, body) == ClassCaller
}

// dropSigningHistory deletes the history once signed_changes has a value.
func (x *tx) dropSigningHistory() {
	if x.awaitsSwitch() {
		return
	}
	for _, history := range list[lifecycle.SigningHistory](x.freeze(), TableSigningHistory, "") {
		x.drop(TableSigningHistory, history.Principal)
	}
}

func (x *tx) requireSignatures(*command.RequireSignatures) Outcome {
	if pending := x.pendingSwitch(x.now()); pending == nil || !pending.Due(x.now()) {
		return refuse(IllegalTransition, "", "the switch to signed_changes=required is not due: see chancery status")
	}
	row := *x.Cluster()
	row.Settings.SignedChanges = lifecycle.SignaturesRequired
	put(x, TableCluster, clusterKey, &row)
	x.dropSigningHistory()
	x.record(Leaf{Kind: EventClusterSettingsChanged, Detail: "signed_changes=required, because all recent changes were signed"})
	return Outcome{}
}
