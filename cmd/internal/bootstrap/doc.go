// Package bootstrap is the protocol by which nodes with the same configuration form a cluster.
//
// Each node asks its peers for their Status on the join protocol of the node port, and passes the
// responses to Decide. Only the first peer creates the cluster, and only after every other peer has
// reported that it is blank. It stores one join token for each of them in the new log. The tokens
// are derived from the shared secret, so the secret admits nobody once they are used or expired.
//
// Threat model: anybody can connect, so requests and responses carry an HMAC that is bound to the
// TLS connection. The first peer is trusted until the others have joined, because it writes the
// first entries. After that, a compromised member still knows the secret and may lie. Every peer
// must therefore respond, and all members must agree.
package bootstrap
