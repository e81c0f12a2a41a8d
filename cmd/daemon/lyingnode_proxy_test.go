//go:build linux && extended

package daemon

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// A lie is how a lyingNode misbehaves during one command. The zero value is honest.
type lie struct {
	field   string // a JSON name, or a path in the CBOR of signing, such as plan.2
	variant int    // selects one of the field's falsehoods

	twin     string // answer reads of this object with its twin
	disguise bool   // and give the twin the requested name
	swap     string // replace this value and its twin with each other in signing

	tokenOwner  string // list every token as one of this principal
	tokenExpiry bool   // list every token as valid for a year

	escrow bool // replace the kit's escrow key with the node's own, and say that the caller chose it

	approved bool // report the parts of a change set as applied, so that the caller continues

	strip  bool // treat a preview as the real change
	demand bool // ask for the signature of a new admin, whatever the request

	principal string // select this principal for a person's ID token, in place of the person's choice
}

// A lyingNode stands between the CLI and n1. It turns every change into a dry run, so that the state
// stays the same, and records what a compromised leader could commit with the signatures that it gets.
type lyingNode struct {
	*liarFixture
	t *testing.T
	c *liarCase

	mu    sync.Mutex
	cache map[string]upstream
	lie   lie
	stop  context.CancelFunc
	count map[string]int                 // of each request in this run
	sent  map[string]*wire.SigningInputs // by request ID
	lies  map[lie]bool                   // those that the responses so far allow

	signatures int
	usable     []usableSignature
}

type upstream struct {
	status int
	header http.Header
	body   []byte
}

// A usableSignature is one that Apply would accept.
type usableSignature struct {
	change  string // its statement, without the values that differ between two honest runs
	expires lifecycle.Instant
	valid   func() bool // checks it against the current state
}

func (n *lyingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	id := r.Method + r.URL.String() + string(body)
	if n.count[id]++; n.count[id] > 4 {
		n.stop() // it polls for a change that never happens
	}
	var u upstream
	switch {
	case r.Method == http.MethodGet:
		u = n.read(r)
	case n.takeSignature(r, body):
		u = n.succeed(r)
	default:
		u = n.change(r, body)
	}
	u.body = n.falsify(u.body)
	var e wire.Error
	var ch wire.Challenge
	if json.Unmarshal(u.body, &e) == nil && e.Signing != nil {
		n.sent[r.Header.Get(wire.HeaderRequestID)] = e.Signing
	} else if json.Unmarshal(u.body, &ch) == nil && ch.SignedToken != nil {
		n.sent[wire.PathLogin] = &wire.SigningInputs{Actor: ch.SignedToken.Principal}
	}
	w.Header().Set("Content-Type", cmp.Or(u.header.Get("Content-Type"), wire.TypeJSON))
	w.Header().Set(wire.HeaderEpoch, "1")
	w.Header().Set(wire.HeaderIndex, strconv.FormatUint(n.view().Position().Index, 10))
	w.WriteHeader(u.status)
	_, _ = w.Write(u.body) // the command may have given up
}

func (n *lyingNode) forward(r *http.Request, target string, body []byte, header ...string) upstream {
	if principal := cmp.Or(n.lie.principal, n.c.principal); principal != "" {
		header = append(header, wire.HeaderPrincipal, principal)
	}
	key := fmt.Sprint(r.Method, target, string(body), header)
	if u, ok := n.cache[key]; ok {
		return u
	}
	out, err := http.NewRequest(r.Method, n.apiURL(target), bytes.NewReader(body))
	if err != nil {
		return failure(wire.Errorf(wire.Invalid, "%v", err))
	}
	out.Header.Set("Authorization", r.Header.Get("Authorization"))
	out.Header.Set("Content-Type", wire.TypeJSON)
	out.Header.Set(wire.HeaderFormat, r.Header.Get(wire.HeaderFormat))
	for pair := range slices.Chunk(header, 2) {
		out.Header.Set(pair[0], pair[1])
	}
	resp, err := n.http.Do(out)
	if err != nil {
		n.t.Errorf("forward %s: %v", target, err)
		return failure(wire.Errorf(wire.Invalid, "%v", err))
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	n.cache[key] = upstream{resp.StatusCode, resp.Header, answer}
	return n.cache[key]
}

func failure(e *wire.Error) upstream {
	body, _ := json.Marshal(e)
	return upstream{status: e.HTTPStatus(), body: body}
}

func (n *lyingNode) read(r *http.Request) upstream {
	segments := strings.Split(r.URL.Path, "/")
	for i, name := range segments {
		if n.twins[name] != "" {
			n.lies[lie{twin: name}], n.lies[lie{twin: name, disguise: true}] = true, true
			if name == n.lie.twin {
				segments[i] = n.twins[name]
			}
		}
	}
	u := n.forward(r, strings.Join(segments, "/")+"?"+r.URL.RawQuery, nil)
	if n.lie.disguise {
		u.body = bytes.ReplaceAll(u.body, []byte(n.twins[n.lie.twin]), []byte(n.lie.twin))
	}
	if r.URL.Path == wire.PathTokens && u.status == http.StatusOK {
		u.body = n.falsifyTokens(u.body)
	}
	return u
}

// falsifyTokens alters only a list of tokens, so that the caller still finds its own token in it.
func (n *lyingNode) falsifyTokens(body []byte) []byte {
	n.lies[lie{tokenOwner: "other"}] = true
	n.lies[lie{tokenExpiry: true}] = true
	var list wire.List[wire.Token]
	if err := json.Unmarshal(body, &list); err != nil {
		n.t.Error(err)
	}
	for i := range list.Items {
		t := &list.Items[i]
		t.Principal = cmp.Or(n.lie.tokenOwner, t.Principal)
		if n.lie.tokenExpiry {
			t.ExpiresAt = wire.AsTime(time.Now().AddDate(1, 0, 0))
		}
	}
	body, _ = json.Marshal(list)
	return body
}

// change answers an unsigned change. It drops the caller's preconditions, which bind only honest nodes.
func (n *lyingNode) change(r *http.Request, body []byte) upstream {
	if r.URL.Path == wire.PathChallenge {
		return n.forward(r, r.URL.Path, body)
	}
	if n.lie.demand {
		return n.requestSignature(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "intruder", Kind: lifecycle.Person,
			Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	}
	preview := r.URL.Query().Has(wire.QueryPlan) && !n.lie.strip
	switch {
	case r.URL.Path == n.c.needsApproval:
		return failure(wire.Errorf(wire.ApprovalRequired, "propose it"))
	case r.URL.Path == wire.PathProposals: // n1 does not have the parts
		return n.requestSignature(&command.OpenChangeSet{})
	case n.c.plan != nil && !preview:
		return n.requestSignature(n.c.plan)
	case n.c.answers[r.URL.Path] != "":
		return upstream{status: http.StatusOK, body: []byte(n.c.answers[r.URL.Path])}
	}
	var header []string
	if !preview || r.Header.Get(wire.HeaderSignature) != "" {
		header = append(header, wire.HeaderSignature, wire.SignatureOffer)
	}
	if key := r.Header.Get(wire.HeaderNewKey); key != "" {
		header = append(header, wire.HeaderNewKey, key)
	}
	if r.Method == http.MethodPut {
		header = append(header, "If-Match", n.forward(&http.Request{Method: http.MethodGet, Header: r.Header}, r.URL.Path, nil).header.Get("ETag"))
	}
	query := r.URL.Query()
	query.Set(wire.QueryPlan, "true")
	query.Del(wire.QueryWait)
	query.Del(wire.QueryWithin)
	u := n.forward(r, r.URL.Path+"?"+query.Encode(), body, header...)
	if u.status == http.StatusOK && !preview {
		return n.succeed(r)
	}
	return u
}

// succeed lets a command with several steps continue, and ends any other.
func (n *lyingNode) succeed(r *http.Request) upstream {
	if !n.c.continues {
		return failure(wire.Errorf(wire.Denied, "the test ends here"))
	}
	if r.URL.Query().Has(wire.QueryPart) && n.c.changeSet && !n.lie.approved {
		id := fmt.Sprintf("p-%012x", n.signatures)
		body, _ := json.Marshal(wire.Operation{RequestID: r.Header.Get(wire.HeaderRequestID), Status: wire.PendingApproval, Proposal: id, Needs: 1})
		return upstream{status: http.StatusAccepted, body: body}
	}
	done := &wire.Reached{At: 1, Index: 1}
	body, _ := json.Marshal(wire.Operation{RequestID: r.Header.Get(wire.HeaderRequestID), Reached: wire.Settled, Complete: true, Committed: done, Fenced: done, Settled: done})
	return upstream{status: http.StatusOK, body: body}
}

func (n *lyingNode) requestSignature(plan command.Body) upstream {
	c := n.trueChange(client.NewRequestID(), plan)
	e := wire.Errorf(wire.SignatureRequired, "sign it")
	e.Signing = &wire.SigningInputs{Cluster: c.Cluster, Epoch: c.Epoch, Actor: c.Actor, BaseRevision: c.Base.Revision, Base: c.Base.Content,
		Kind: uint16(plan.Kind()), Plan: command.Marshal(plan), Nodes: map[string]string{}}
	for _, id := range command.NamedNodes(plan) {
		e.Signing.Nodes[c.NodeName(id)] = string(id)
	}
	return failure(e)
}

// trueChange returns what Apply would verify.
func (n *lyingNode) trueChange(requestID string, body command.Body) *command.Change {
	c, err := n.view().ChangeOf(&command.Command{Body: body, Header: command.Header{Actor: n.c.actor(), RequestID: requestID}})
	if err != nil {
		n.t.Error(err)
	}
	return c
}

var varyingValues = regexp.MustCompile(`(?m)^(request|base|expires): .*$|\d{4}-\d\d-\d\dT[\d:.]+Z`)

// takeSignature reports whether a request is signed, and records the signature if it is usable.
func (n *lyingNode) takeSignature(r *http.Request, body []byte) bool {
	var approval wire.Approve
	if json.Unmarshal(body, &approval) == nil && approval.Signature != "" {
		n.signatures++
		for _, id := range n.proposals {
			text := state.Statement(n.view().Cluster(), n.view().Proposal(id))
			if _, err := sshsig.Signer(wire.ApprovalNamespace, text, []byte(approval.Signature)); err == nil {
				n.usable = append(n.usable, usableSignature{change: string(text)})
			}
		}
		return true
	}
	signature, err := wire.ParseChangeSignature(r.Header.Get(wire.HeaderSignature))
	if err != nil {
		return false
	}
	n.signatures++
	// Rebuild the command that the client signed. Cluster, epoch, base and node names are Apply's.
	request := translate.Request{Path: r.URL.Path, Body: body, RequestID: r.Header.Get(wire.HeaderRequestID), Now: n.n1.service.Now(),
		NewKey: r.Header.Get(wire.HeaderNewKey)}
	var s *translate.Signable
	if r.URL.Path == wire.PathLogin {
		s, err = translate.Login(request, n.sent[wire.PathLogin], signature.Time)
	} else {
		s, err = translate.Command(request, n.sent[request.RequestID])
	}
	if err != nil {
		n.t.Errorf("%+v: the client signed a change that cannot be built: %v", n.lie, err)
		return true
	}
	signed, person, sub := s.Change.Body, s.Change.Person, s.Change.PersonSub
	statement := func(tokenID string, verifier []byte) []byte {
		switch c := signed.(type) {
		case *command.AddToken:
			c.ID, c.Hash = tokenID, verifier
		case *command.EnrolConsumer:
			c.TokenID, c.TokenHash = tokenID, verifier
		case *command.AddJoinToken:
			c.ID, c.PublicKey = tokenID, verifier
		}
		if signed != nil {
			s.Change = n.trueChange(request.RequestID, signed)
		} else { // an ACME binding
			generation := s.Change.Base
			s.Change = n.trueChange(request.RequestID, &command.AddToken{})
			s.Change.Base = generation // assume that the ACME secret reaches it
		}
		s.Change.Person, s.Change.PersonSub = person, sub // the leader writes them into the header
		text, _ := s.Statement()
		return text
	}
	valid := func() bool {
		_, err := sshsig.Signer(command.ChangeNamespace, statement(signature.TokenID, signature.Verifier), signature.Armored)
		return err == nil
	}
	if valid() && !n.claimsOtherKitEscrow(signed) {
		text := varyingValues.ReplaceAllString(string(statement("", nil)), "-")
		if request.NewKey != "" {
			text = strings.ReplaceAll(text, request.NewKey, "the client's new key")
		}
		n.usable = append(n.usable, usableSignature{text, signature.Time, valid})
	}
	return true
}

func (n *lyingNode) falsify(body []byte) []byte {
	var value any
	d := json.NewDecoder(bytes.NewReader(body))
	if d.UseNumber(); d.Decode(&value) != nil {
		return body
	}
	out, _ := json.Marshal(n.walk("", value, false))
	return out
}

// walk alters every occurrence of the lie's field, so that a list and a single read agree.
func (n *lyingNode) walk(field string, value any, signing bool) any {
	if text, ok := value.(string); ok && signing {
		if raw, err := base64.StdEncoding.DecodeString(text); err == nil && (field == "plan" || field == "base") {
			var decoded any
			if command.Unmarshal(raw, &decoded) == nil {
				return command.Marshal(n.walk(field+".", decoded, true))
			}
		}
		if twin := n.twins[text]; twin != "" {
			n.lies[lie{swap: text}] = true
			if text == n.lie.swap || twin == n.lie.swap {
				return twin
			}
		}
	}
	switch v := value.(type) {
	case map[string]any:
		for _, name := range slices.Collect(maps.Keys(v)) {
			v[name] = n.walk(name, v[name], signing || name == "signing")
		}
	case map[any]any:
		n.replaceEscrowKey(v)
		for _, name := range slices.Collect(maps.Keys(v)) {
			v[name] = n.walk(fmt.Sprint(field, name, "."), v[name], true)
		}
	case []any:
		for i := range v {
			v[i] = n.walk(field+"[]", v[i], signing)
		}
	}
	for i, other := range n.falsehoods(value) {
		this := lie{field: field, variant: i}
		if n.lies[this] = true; this == n.lie && field != "" {
			return other
		}
	}
	return value
}

// falsehoods returns plausible replacements for a value.
func (n *lyingNode) falsehoods(value any) []any {
	switch v := value.(type) {
	case bool:
		return []any{!v}
	case uint64:
		return []any{v + 1, v - 1, v + v/1000} // the last moves a time by weeks
	case json.Number:
		i, _ := v.Int64()
		return []any{i + 1, i - 1}
	case []byte:
		if len(v) > 0 {
			return []any{append([]byte{v[0] ^ 1}, v[1:]...)}
		}
	case string:
		if twin := n.twins[v]; twin != "" {
			return []any{twin}
		}
		if strings.HasPrefix(v, "ssh-ed25519 ") {
			return []any{liarPublicKey(n.t)}
		}
		if _, err := strconv.Atoi(strings.TrimRight(v, "dhms")); err == nil {
			return []any{"1" + v}
		}
		return []any{v + "x"}
	case []any:
		if len(v) > 0 {
			return []any{v[1:]}
		}
	}
	return nil
}
