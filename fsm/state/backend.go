package state

// Reader reads encoded rows.
type Reader interface {
	// Get returns the row's bytes, nil if there is none. They are valid until the
	// transaction ends.
	Get(table Table, key string) []byte
	// Ascend calls fn for each row with key >= from in key order until fn
	// returns false. Bytes are valid during the call.
	Ascend(table Table, from string, fn func(key string, row []byte) bool)
}

// Backend is the transaction Apply writes to.
type Backend interface {
	Reader
	// Put keeps the row's bytes. They must not change afterwards, nor come from Get or Ascend.
	Put(table Table, key string, row []byte)
	Delete(table Table, key string)
}

// Table names a table; the name is also the bucket's in the state file.
type Table string

const (
	TableMeta          Table = "meta"          // position, clock, digest; not part of the digest itself
	TableCluster       Table = "cluster"       // one row
	TableNodes         Table = "nodes"         // node id
	TableKeys          Table = "keys"          // key name
	TableVersions      Table = "versions"      // key name, version
	TableInstances     Table = "instances"     // key name, version, node id
	TableKIDs          Table = "kids"          // kid -> instance
	TableTransfers     Table = "transfers"     // key name, version, node id, transfer id
	TablePrincipals    Table = "principals"    // name
	TableCerts         Table = "certs"         // SPKI hash -> principal
	TableTokens        Table = "tokens"        // token id
	TableIDPs          Table = "idps"          // name of the identity provider
	TableIdentities    Table = "identities"    // identity provider, claim, principal -> principal
	TableSecrets       Table = "secrets"       // hash of a token's secret -> token id
	TableJoinTokens    Table = "jointokens"    // id
	TableFences        Table = "fences"        // phase, index of the entry that opened it
	TableProposals     Table = "proposals"     // "0" while they wait or "1", id
	TableConsumers     Table = "consumers"     // name
	TableDependents    Table = "dependents"    // key name, consumer -> consumer
	TableConfirmations Table = "confirmations" // consumer, key name, instance label
	TableSigned        Table = "signed"        // key name, version, node id: what the instance has signed
	TableLedgers       Table = "ledgers"       // node id
	TableRecorded      Table = "recorded"      // SHA-256 of a signature -> the leaf in which it stands; follows from the log
	TableLostVersions  Table = "lostversions"  // key name, version: withdrawn, and lost by the log; the entry that says so
	TableDeliveries    Table = "deliveries"    // name of the webhook
	TableOperations    Table = "operations"    // request id, principal
	TableLog           Table = "log"           // leaf number; covered by the log root, not by the digest
	TableLogHashes     Table = "loghashes"     // RFC 6962 stored-hash number; likewise
)

// TableOperationDetails has the wording of outcomes, by the keys of TableOperations. No hash covers it.
const TableOperationDetails Table = "operationdetails"

const (
	// Certificates. The index tables follow from the rows of the certificates. The keys of
	// an index row end in the serial, and its value is empty unless noted.
	TableIssuers        Table = "issuers"        // key name
	TableCACerts        Table = "cacerts"        // key name, version, node id
	TableProfiles       Table = "profiles"       // name
	TableCRLs           Table = "crls"           // kid, shard
	TableResponders     Table = "responders"     // kid, node id
	TableTallies        Table = "certtallies"    // kid
	TableCertificates   Table = "certificates"   // serial
	TableCertDERs       Table = "certders"       // serial; the certificate itself, whose TBS hash is in its row
	TableRevoked        Table = "revoked"        // kid in binary, serial; NotAfter and the entry of the CRL
	TableCertNames      Table = "certnames"      // name, NUL
	TableCertRequesters Table = "certrequesters" // requester, NUL
	TableCertKeys       Table = "certkeys"       // SHA-256 of the SPKI
	TableCertExpiry     Table = "certexpiry"     // NotAfter; the first bytes of the kid
	TableCertIntents    Table = "certintents"    // entry; serials and deadlines of what it announced and nobody recorded yet
	TableCertRequests   Table = "certrequests"   // request id in binary, requester; serial and digest of the request
)

// TableTransportKeys has the reusable transport keys, by node ID. It is empty before format 10.
const TableTransportKeys Table = "transportkeys"

// TableCertSeries indexes renewals by lifecycle.Certificate.Series. It is empty before format 10.
const TableCertSeries Table = "certseries"

// TableUntracked has the revocations of certificates without a row, by binary kid and serial number.
const TableUntracked Table = "untracked"

// TableImportedHolds has the date of each hold that came from an imported CRL, by the keys of
// TableUntracked. A row outlives the release of its hold.
const TableImportedHolds Table = "importedholds"

// The certificates that imported CAs issued outside the cluster.
const (
	TableImportedCerts Table = "importedcerts" // the keys of TableUntracked
	TableImportedKeys  Table = "importedkeys"  // SHA-256 of the SPKI, key in TableImportedCerts; an index
	TableImportBatches Table = "importbatches" // binary kid, hash and size of a batch; the entry that authorized it
)

// Tables lists every table in the order snapshots use.
var Tables = []Table{TableMeta, TableCluster, TableNodes, TableKeys, TableVersions, TableInstances, TableKIDs, TableTransfers, TableTransportKeys,
	TablePrincipals, TableCerts, TableTokens, TableSecrets, TableJoinTokens, TableFences, TableProposals,
	TableConsumers, TableDependents, TableConfirmations, TableDeliveries,
	TableIssuers, TableCACerts, TableProfiles, TableCRLs, TableResponders, TableTallies,
	TableCertificates, TableCertDERs, TableRevoked, TableCertNames, TableCertRequesters, TableCertKeys, TableCertExpiry, TableCertIntents, TableCertRequests,
	TableCertSeries, TableSigned, TableLedgers, TableIDPs, TableIdentities, TableLostVersions, TableUntracked, TableImportedHolds, TableWithdrawals, TableRecorded,
	TableImportedCerts, TableImportedKeys, TableImportBatches,
	TableSigningHistory, TableImportedKIDs, TableParentCRLs, TableRevokedSources, TablePersonNames, TableSamples, TableTestSeries, TableVaultLogins, TableAccountUse, TableArchives, TableArchiveBlocks, TableStatements, TableOperations, TableOperationDetails, TableLog, TableLogHashes}

// Hot reports whether the table's rows are also kept decoded in memory.
func (t Table) Hot() bool {
	switch t {
	case TableMeta, TableCertificates, TableRevoked, TableUntracked, TableImportedHolds, TableLostVersions, TableArchives, TableStatements, TableOperations, TableOperationDetails, TableLog, TableLogHashes,
		TableImportedCerts, TableImportBatches, TableSamples:
		return false
	}
	return !t.Index()
}

// Index reports whether the table's rows follow from those of other tables, or are covered
// by a hash there. Each certificate has several, so the digest uses a cheaper sum for them
// (SumHash).
func (t Table) Index() bool {
	switch t {
	case TableWithdrawals, TableRecorded, TableCertDERs, TableCertNames, TableCertRequesters, TableCertKeys, TableCertExpiry, TableCertIntents, TableCertRequests,
		TableCertSeries, TableAccountUse, TableArchiveBlocks, TableImportedKeys:
		return true
	}
	return false
}

// Digested reports whether the set hash of the state covers the table.
func (t Table) Digested() bool {
	switch t {
	case TableMeta, TableOperationDetails, TableLog, TableLogHashes:
		return false
	}
	return !t.Index()
}
