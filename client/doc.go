// Package client is the Go SDK of Chancery: typed methods for the whole HTTP API, a
// crypto.Signer, and a verifier that needs no server.
//
// A Client talks to a cluster, not to one node. It finds out which node is the nearest, begins
// with that, and tries one address after the other until a node carries out the request:
// after a connection error, after an error that another node may not have, and after a
// redirect to the leader. A change has a request id that is the same in every attempt, so it
// happens at most once. If its outcome cannot be found out, the error is an *OutcomeUnknown
// with that id, and the call can be repeated with WithRequestID.
//
// The client remembers the highest log position that it has seen and sends it with each
// request, so reads never go back in time, whichever node answers. A new epoch means that the
// cluster was restored. Every call then fails with *EpochChanged until ReAnchor is called or
// Config.OnRecovery accepts the new epoch. A change that fails this way was not applied.
// Revocations, suspensions and quarantines still succeed. TrustSet and WaitForKRL drop a position
// that a majority of the voters contradicts, so that a faulty node cannot freeze a verifier.
//
// Signatures have a deadline: the client discards one that arrives later than
// Config.SignDeadline after its request was sent. So a signature that was on its way while
// its key was revoked is not used.
//
// Threat model: credentials are sent only over TLS 1.3, to a server whose certificate is by
// the cluster's CA and names a node or the dialled host. A redirect may lead to another
// address of the cluster, but never to another path or to plain HTTP. The size of answers is
// limited. A read is as trustworthy as the node that serves it. If a change is built from a read, pass
// BasedOn, so that the client does not sign what a compromised node made up.
//
// Any number of goroutines may use a Client. Its lock protects the order of the nodes and the
// highest position, and is never held during I/O.
package client
