// Package awskms stores a node's key pairs in AWS Key Management Service. Importing it registers
// the driver "awskms".
//
// A key belongs to the node if it has the alias alias/chancery/CLUSTER/NODE/ID. Tags only serve IAM
// policies. A description never makes a key usable, because any principal that may create keys
// can write one. Requests that sign or delete use the key ARN whose public key was compared, so
// moving an alias cannot redirect them.
//
// KMS is eventually consistent, and "not found" may only mean "not yet":
//
//   - A key that this process has seen is served from the cache until KMS has reported it missing
//     for consistencyWindow.
//   - An earlier process may have created any other key just before it stopped. For
//     consistencyWindow after Open, such a key is hsm.ErrNotVisible and not hsm.ErrNotFound.
//
// CreateKey is not idempotent, so a crash or a lost response can leave a key without an alias.
// Inventory reports such a key as an orphan. Only Destroy deletes it. A node cannot start without
// its identity key, and would create one at every attempt. While a key without an alias is described
// as that key, the node therefore creates none, and asks the operator to alias or delete it.
//
// A shared key is imported: CreateKey, GetParametersForImport, ImportKeyMaterial, a comparison of the
// public key, and only then CreateAlias. Until the last step, a synced file has the key's ARN, and
// TransportKeys reports it. Without that file, Inventory reports the key as an orphan. An abandoned
// import deletes only the key in its file, never one that is found by its description.
//
// Every request is billed. An idle store sends one request per healthInterval. An inventory sends
// one per key and one per page of each listing; public keys are cached.
package awskms
