package api

import (
	"reflect"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// kind says how a route handles identity, state and the leader.
type kind uint8

const (
	open   kind = iota + 1 // no identity: the description of the API
	probe                  // no identity, and any query: whether the node works
	entry                  // no identity yet: a login, on the leader
	read                   // on any node, from a state that is as fresh as requested
	sign                   // an act of one node alone, such as a signature; on any node; has a request id, and the state is checked again before the act
	change                 // on the leader; has a request id and returns an operation
)

// route is one row of the table.
type route struct {
	name    string // operationId, and label of the metrics
	verb    *access.Row
	kind    kind
	method  string
	pattern string
	summary string
	limit   int64    // longest body in bytes; 0 = no body
	query   []string // parameters, all optional
	in, out reflect.Type
	ifMatch bool              // needs If-Match
	anybody bool              // a read without identity, on the public listener
	levels  []authority.Level // levels that ?wait= accepts
	level   authority.Level   // level to wait for without ?wait=, "" = none
	expired bool              // accepts a client certificate that expired less than renewWithin ago
	right   access.Verb       // the right that a read needs, "" = the handler decides
	anyAge  bool              // also answered from an old state, marked as stale, unless the caller asks for a fresh one
	media   string            // of the answer, "" = JSON
	more    []string          // media types that the caller can request instead
	other   reflect.Type      // type of the answer to another form of the request; nil = none
	handle  func(*call) (any, error)

	upgrades bool // a success is 101 Switching Protocols

	metrics *transport.RouteMetrics
}

func of[T any]() reflect.Type { return reflect.TypeFor[T]() }

// Parameters of many routes.
var (
	paged    = []string{wire.QueryLimit, wire.QueryCursor}
	planWait = []string{wire.QueryPlan, wire.QueryWait, wire.QueryWithin}
)

func with(list []string, more ...string) []string { return append(list[:len(list):len(list)], more...) }

// reading returns a GET route for callers that have the right of its verb.
func reading[Out any](name, pattern, summary string, handle func(*call) (any, error), query ...string) *route {
	r := &route{name: name, verb: access.OfRoute(name), kind: read, method: "GET", pattern: pattern, summary: summary, query: query, out: of[Out](), handle: handle}
	if r.verb != nil { // routes of the public listener have none
		r.right = r.verb.Right
	}
	return r
}

// changing returns a POST route whose answer is an operation. Its verb determines the levels
// to wait for, and whether a rule can require approvals.
func changing[In any](name, pattern, summary string, handle func(*call, authority.Request, *In) (any, error)) *route {
	return posting(name, pattern, summary, func(c *call, in *In) (any, error) {
		req, err := c.request(in)
		if err != nil {
			return nil, err
		}
		return handle(c, req, in)
	})
}

// posting returns a POST route whose handler makes no authority.Request, or makes it itself.
// `ofKind` sets its kind, if it is not a change.
func posting[In any](name, pattern, summary string, handle func(*call, *In) (any, error)) *route {
	r := &route{name: name, verb: access.OfRoute(name), kind: change, method: "POST", pattern: pattern, summary: summary, limit: wire.MaxAdminBytes,
		query: planWait, in: of[In](), out: of[wire.Operation](), handle: decoded(handle)}
	r.levels = waitLevels(r.verb.Kind)
	if l := authority.DefaultLevel(r.verb.Kind); l != authority.Committed {
		r.level = l
	}
	if r.verb.Governed {
		r.levels, r.query = append(r.levels, authority.Approved), with(r.query, wire.QueryBreak)
	}
	return r
}

// decoded reads the body and passes it to the handler.
func decoded[In any](handle func(*call, *In) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		in := new(In)
		if err := c.decode(in); err != nil {
			return nil, err
		}
		return handle(c, in)
	}
}

func (r *route) put() *route                     { r.method, r.ifMatch = "PUT", true; return r }
func (r *route) withMethod(method string) *route { r.method = method; return r }
func (r *route) answers(t reflect.Type) *route   { r.out = t; return r }
func (r *route) ofKind(k kind, limit int64) *route {
	r.kind, r.limit, r.query = k, limit, nil
	return r
}
func (r *route) waitsFor(levels []authority.Level) *route { r.levels = levels; return r }
func (r *route) acceptsExpired() *route                   { r.expired = true; return r }
func (r *route) servesStale() *route                      { r.anyAge = true; return r }
func (r *route) sends(media string) *route                { r.media, r.out = media, nil; return r }

// scoped leaves the check of the caller's rights to the handler, because the right is for one
// key or for the caller's own objects.
func (r *route) scoped() *route { r.right = ""; return r }

func (r *route) alsoSends(media ...string) *route { r.more = media; return r }
func (r *route) orAnswers(t reflect.Type) *route  { r.other = t; return r }

// nothing is the body of a request without parameters.
type nothing struct{}

// routes returns the table: every path of the listener, in the order of the documentation.
func routes() []*route {
	var all []*route
	for _, group := range [][]*route{keyRoutes(), custodyRoutes(), rotationRoutes(), signRoutes(), accessRoutes(), nodeRoutes(), discoveryRoutes(), issuerRoutes(), certificateRoutes(), consumerRoutes(), proposalRoutes(), recordRoutes()} {
		all = append(all, group...)
	}
	return append(all, probing("live", wire.PathLive, "Whether the process answers", (*call).live), probing("ready", wire.PathReady, "Whether the node can serve reads; for=fresh also requires a quorum, for=sign the ability to sign, and for=traffic that no other node is better able to sign", (*call).ready, queryFor),
		&route{name: "openapi.public", verb: access.OfRoute("openapi.public"), kind: open, method: "GET", pattern: pathOpenAPIPublic,
			summary: "The description of the public listener, for clients of verifiers", media: wire.TypeJSON, handle: (*call).openAPIPublic},
		&route{name: "openapi", verb: access.OfRoute("openapi"), kind: open, method: "GET", pattern: wire.PathOpenAPI,
			summary: "This description", media: wire.TypeJSON, handle: (*call).openAPI})
}

// Endpoint describes a route of the API.
type Endpoint struct {
	Method, Pattern string
	Query           []string // accepted parameters
}

// Endpoints returns every route of the API by its operation id.
func Endpoints() map[string]Endpoint {
	all := map[string]Endpoint{}
	for _, r := range routes() {
		all[r.name] = Endpoint{Method: r.method, Pattern: r.pattern, Query: slices.Clone(r.query)}
	}
	return all
}

func keyRoutes() []*route {
	return []*route{
		changing("key.create", wire.PathKeys, "Make a key with its first version", (*call).createKey),
		reading[wire.List[wire.KeySummary]]("key.list", wire.PathKeys, "List keys in name order", (*call).listKeys,
			with(paged, wire.QuerySelector, wire.QueryPurpose, wire.QueryState, wire.QueryOwner, wire.QueryMatch)...).scoped(),
		reading[wire.Key]("key.show", wire.PathKey, "A key with its versions and instances", (*call).showKey).scoped(),
		reading[wire.List[wire.Version]]("key.versions", wire.PathVersions, "The versions of a key, newest first", (*call).listVersions).scoped(),
		reading[wire.List[wire.Event]]("key.history", wire.PathHistory, "What happened to a key, oldest first", (*call).keyHistory, paged...).scoped(),
		reading[wire.Policy]("key.policy.get", wire.PathPolicy, "The policy of a key", (*call).showPolicy).scoped(),
		changing("key.policy.set", wire.PathPolicy, "Replace the policy of a key", (*call).setPolicy).put(),
		reading[nothing]("key.export", wire.PathExport, "Public keys: the trust set, or one version, node or kid", (*call).exportKey,
			wire.QueryVersion, wire.QueryKID, wire.QueryNode, queryFormat).sends(wire.TypeJWKS).alsoSends(wire.TypePEM, wire.TypeBinary, wire.TypeText).scoped(),
		changing("key.confirm", wire.PathConfirmPurpose, "Say again why a key exists", (*call).confirmPurpose),
		changing("key.rotate", wire.PathRotate, "Prepare the next version", (*call).rotateKey),
		changing("key.activate", wire.PathActivate, "Make a published version the one that signs", onVersion((*authority.Service).ActivateVersion)),
		changing("key.suspend", wire.PathSuspend, "Stop a version from signing until it is resumed", onVersion((*authority.Service).SuspendVersion)),
		changing("key.resume", wire.PathResume, "End a suspension", onVersion((*authority.Service).ResumeVersion)),
		changing("key.deactivate", wire.PathDeactivate, "End the signing life of a version", onVersion((*authority.Service).DeactivateVersion)),
		changing("key.revoke", wire.PathRevoke, "Revoke a key, versions of it or one instance", (*call).revokeKey),
		changing("key.destroy", wire.PathDestroy, "Erase the private keys of a version after the waiting period", (*call).destroyVersion),
		changing("key.replace", wire.PathReplace, "Revoke and re-issue in one act", (*call).replaceKey),
	}
}

func signRoutes() []*route {
	return []*route{
		posting("key.sign", wire.PathSign, "Sign a message, a digest, or many", (*call).signBytes).ofKind(sign, wire.MaxBatchBytes).answers(of[wire.Signature]()).orAnswers(of[wire.Signatures]()),
		posting("key.jwt", wire.PathJWT, "Sign a token", (*call).signToken).ofKind(sign, wire.MaxSignBytes).answers(of[wire.JWT]()),
		posting("ssh.sign", wire.PathSSH, "Issue an SSH certificate, for people or for a host", (*call).signSSH).ofKind(sign, wire.MaxSignBytes).answers(of[wire.SSHCertificate]()),
		posting("key.verify", wire.PathVerify, "Verify a signature or a token", (*call).verify).ofKind(read, wire.MaxSignBytes).answers(of[wire.Verification]()),
	}
}

func accessRoutes() []*route {
	return []*route{
		reading[wire.List[wire.Principal]]("principal.list", wire.PathPrincipals, "List principals", (*call).listPrincipals, paged...),
		changing("principal.add", wire.PathPrincipals, "Add a principal, or change one", (*call).addPrincipal),
		reading[wire.Principal]("principal.show", wire.PathPrincipal, "A principal", (*call).showPrincipal).scoped(),
		changing("principal.revoke", wire.PathRevokePrincipal, "End a principal and its tokens", (*call).revokePrincipal),
		reading[wire.List[wire.Token]]("token.list", wire.PathTokens, "List tokens: one's own, or all", (*call).listTokens, with(paged, wire.QueryActor)...),
		changing("token.create", wire.PathTokens, "Make a bearer token; its secret is in the answer and nowhere else", (*call).createToken).answers(of[wire.CreatedToken]()),
		reading[wire.Token]("token.show", wire.PathToken, "A token without its secret", (*call).showToken),
		changing("token.revoke", wire.PathRevokeToken, "End a token", (*call).revokeToken),
		posting("acme.bind", wire.PathBindAccount, "Let somebody open one account of the ACME protocol", (*call).bindAccount).ofKind(sign, wire.MaxLoginBytes).answers(of[wire.AccountBinding]()),
		reading[wire.List[wire.IDP]]("idp.list", wire.PathIDPs, "List identity providers", (*call).listIDPs, paged...),
		changing("idp.add", wire.PathIDPs, "Add an identity provider, whose tokens stand for principals, or change one", (*call).addIDP),
		reading[wire.IDP]("idp.show", wire.PathIDP, "An identity provider", (*call).showIDP),
		changing("idp.remove", wire.PathRemoveIDP, "End an identity provider", (*call).removeIDP),
		posting("login.challenge", wire.PathChallenge, "Ask for a text to sign", (*call).challenge).ofKind(entry, wire.MaxLoginBytes).answers(of[wire.Challenge]()),
		posting("login", wire.PathLogin, "Trade a signed challenge for a token", (*call).login).ofKind(entry, wire.MaxLoginBytes).answers(of[wire.Login]()),
		reading[wire.WhoAmI]("auth.whoami", wire.PathWhoAmI, "Who the caller is taken for", (*call).whoAmI),
		posting("auth.can-i", wire.PathCanI, "Whether the caller may do something", (*call).canI).ofKind(read, wire.MaxLoginBytes).answers(of[wire.Decision]()),
		changing("auth.session", wire.PathSession, "A token for the console, which can only read and ends with the credential that asks, after eight hours at the latest", (*call).openSession).
			answers(of[wire.Login]()),
		posting("auth.renew", wire.PathRenewCert, "A new certificate for the key of the caller's own, until 30 days after its end", (*call).renewCredential).
			ofKind(read, wire.MaxLoginBytes).answers(of[wire.Credential]()).acceptsExpired(),
	}
}

func nodeRoutes() []*route {
	return []*route{
		reading[wire.List[wire.Node]]("node.list", wire.PathNodes, "Members and former members, all of them unless a limit is given", (*call).listNodes, paged...),
		reading[wire.Node]("node.show", wire.PathNode, "A node", (*call).showNode),
		changing("node.token", wire.PathJoinTokens, "Let one node in", (*call).createJoinToken).answers(of[wire.JoinToken]()),
		changing("node.promote", wire.PathPromote, "Give a node a vote, or let it sign", (*call).promoteNode),
		changing("node.quarantine", wire.PathQuarantine, "Stop a node from signing, or take that back", (*call).quarantineNode),
		changing("node.unseal", wire.PathUnseal, "Let a node sign again that was sealed on its own machine", (*call).unsealNode),
		changing("node.remove", wire.PathRemoveNode, "Take a node out", (*call).removeNode),
		reading[wire.NodeExposure]("node.exposure", wire.PathNodeExposure, "List the keys, tokens and secrets that a node held or could have seen", (*call).nodeExposure),
		changing("node.rebuild", wire.PathRebuild, "Let a node with a wiped data directory come back", (*call).rebuildNode),
		changing("node.reapply", wire.PathReapply, "Reapply the revocations that only this node still has", (*call).reapplyNode).answers(of[wire.Reapplied]()),
		changing("node.reprovision", wire.PathReprovision, "Give up what a node's key store has lost, and have new key pairs made", (*call).reprovisionNode).answers(of[wire.Reprovisioned]()),
		reading[wire.List[wire.Orphan]]("node.orphans", wire.PathOrphans, "Key pairs in this node's key store that nothing needs", (*call).listOrphans).servesStale(),
		posting("node.remove-orphan", wire.PathRemoveOrphan, "Destroy one of them, by its whole id", (*call).removeOrphan).ofKind(sign, wire.MaxLoginBytes).answers(of[wire.RemovedOrphan]()),
		changing("cluster.transfer-leader", wire.PathTransferLeader, "Hand leadership over", (*call).transferLeader),
		reading[wire.Cluster]("cluster.show", wire.PathCluster, "What must agree everywhere", (*call).showCluster),
		changing("cluster.set", wire.PathCluster, "Replace the settings", (*call).setCluster).put(),
		changing("cluster.raise-format", wire.PathRaiseFormat, "End the way back to an older version, a day early", (*call).raiseFormat),
		changing("acme.rotate-secret", wire.PathRotateACME, "Have the leader draw a new secret for the bindings, orders and nonces of ACME clients", (*call).rotateACMESecret),
		changing("cluster.confirm-recovery", wire.PathConfirmRecovery, "After a recovery: say that no right was withdrawn that was lost, so that keys sign again", (*call).confirmRecovery),
		changing("cluster.rotate-gossip-key", wire.PathRotateGossip, "Have the leader draw a new gossip key", (*call).rotateGossipKey),
	}
}

func recordRoutes() []*route {
	return []*route{
		reading[wire.List[wire.Operation]]("operation.list", wire.PathOperations, "Remembered requests, newest first", (*call).listOperations, with(paged, wire.QueryActor)...).scoped(),
		reading[wire.Operation]("operation.show", wire.PathOperation, "What became of a request", (*call).showOperation, wire.QueryWait, wire.QueryWithin).waitsFor(authority.AllLevels).scoped(),
		reading[wire.List[wire.Event]]("event.list", wire.PathEvents, "Events: a page, a long poll with wait, or a stream for Accept: text/event-stream", (*call).events,
			with(paged, wire.QueryFrom, wire.QueryKey, wire.QueryKind, wire.QueryWait)...).alsoSends(wire.TypeEvents),
		reading[wire.List[wire.LogEntry]]("log.list", wire.PathLog, "Leaves of the lifecycle log", (*call).listLog, with(paged, wire.QueryFrom, wire.QuerySince)...),
		reading[wire.ChangeStatement]("log.statement", wire.PathChangeStatement, "Get the statement that the caller of a change signed", (*call).showChangeStatement, wire.QueryActor),
		reading[wire.LogProof]("log.proof", wire.PathLogProof, "Proof that the log has a leaf, or extends one of another size", (*call).proveLog, wire.QueryLeaf, wire.QueryOldSize),
		reading[wire.List[wire.AuditRecord]]("audit.list", wire.PathAudit, "Records of this node's audit journal", (*call).listAudit,
			with(paged, wire.QueryKey, wire.QueryVersion, wire.QueryKID, wire.QueryActor, wire.QueryNode, wire.QuerySince, wire.QueryUntil)...),
		reading[wire.AuditCheck]("audit.check", wire.PathAuditCheck, "Walk along this node's audit chain", (*call).checkAudit),
		changing("audit.acknowledge", wire.PathAcknowledgeLoss, "Acknowledge that a node lost audit records", (*call).acknowledgeJournalLoss),
		reading[wire.Status]("status", wire.PathStatus, "The cluster as this node sees it, problems first", (*call).showStatus).servesStale(),
		reading[wire.List[wire.InventoryItem]]("report.inventory", wire.PathInventory, "Every instance of every key, as JSON or CSV", (*call).inventory, with(paged, queryFormat)...).alsoSends(typeCSV),
		reading[wire.RotationReport]("report.rotation", wire.PathRotationReport, "Keys outside their policy, and how many are inside", (*call).rotationReport, with(paged, queryFormat)...).alsoSends(typeCSV),
		reading[wire.List[wire.DependentOf]]("report.dependents", wire.PathDependents, "Who verifies and who signs with a key", (*call).dependentsReport, queryFormat).alsoSends(typeCSV),
		reading[wire.List[wire.KeyRevocation]]("report.revocations", wire.PathRevocationReport, "Every revocation of versions or of one node's key pairs, newest first, and who still trusts them", (*call).listRevocations, with(paged, wire.QueryKey)...).scoped(),
		reading[wire.Calendar]("report.certificates", wire.PathCalendar, "On which days certificates end that nobody has renewed yet", (*call).showCalendar, wire.QueryExpires),
		reading[wire.SignatureReport]("report.signatures", wire.PathSignatureReport, "What a key has signed, by every node's audit journal, and how much of that is known", (*call).signatureReport,
			with(paged, wire.QueryVersion, wire.QueryKID, wire.QuerySince, wire.QueryUntil, queryFormat)...).alsoSends(typeCSV),
		reading[nothing]("snapshot.save", wire.PathSnapshot, "A snapshot of the state", (*call).saveSnapshot).sends(wire.TypeBinary),
	}
}

// queryFormat selects an encoding: pem, der, jwks or ssh for keys, json or csv for reports.
const queryFormat = "format"
