// Package backup writes and reads what a cluster needs after its disks are lost.
//
// A backup directory has four kinds of files, all encrypted with age (age-encryption.org/v1)
// for the recipients in the cluster's settings:
//
//   - the replicated state, in the format of package snapshot
//   - withdrawals: what was revoked since, signed by the node that wrote it
//   - closed segments of a node's audit journal
//   - archive files (package archive), each copied once
//
// Whoever has an identity can read them without Chancery: `age -d` gives the plain file. A
// note in the header says what the file is, without an identity (see Note).
//
// No node has an identity, so a stolen node or backup directory reveals no backup. Encryption
// does not prove who wrote a file: whoever knows the recipients can make one. So states and
// withdrawals are signed by the node (see origin, signStatement). Who restores a state
// verifies the certificate in it with the cluster's CA bundle, or follows the node's Lineage
// back to a key that the kit knows.
package backup
