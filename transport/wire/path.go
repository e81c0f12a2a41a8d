package wire

import "net/url"

// Paths of the API listener. Those with {name} are patterns of http.ServeMux.
const (
	PathKeys           = "/v1/keys"
	PathKey            = "/v1/keys/{name}"
	PathVersions       = "/v1/keys/{name}/versions"
	PathHistory        = "/v1/keys/{name}/history"
	PathPolicy         = "/v1/keys/{name}/policy"
	PathExport         = "/v1/keys/{name}/export" // all keys as a JWK Set, published or not
	PathConfirmPurpose = "/v1/keys/{name}/confirm"
	PathRotate         = "/v1/keys/{name}/rotate"
	PathActivate       = "/v1/keys/{name}/activate"
	PathSuspend        = "/v1/keys/{name}/suspend"
	PathResume         = "/v1/keys/{name}/resume"
	PathDeactivate     = "/v1/keys/{name}/deactivate"
	PathRevoke         = "/v1/keys/{name}/revoke"
	PathDestroy        = "/v1/keys/{name}/destroy"
	PathReplace        = "/v1/keys/{name}/replace"

	PathRotations      = "/v1/rotations"
	PathRotation       = "/v1/rotations/{name}"
	PathPauseRotation  = "/v1/keys/{name}/rotation/pause"
	PathResumeRotation = "/v1/keys/{name}/rotation/resume"
	PathSkipGate       = "/v1/keys/{name}/rotation/skip"
	PathRollBack       = "/v1/keys/{name}/rotation/rollback"

	PathSign   = "/v1/keys/{name}/sign"
	PathJWT    = "/v1/keys/{name}/jwt"
	PathVerify = "/v1/keys/{name}/verify"
	PathSSH    = "/v1/keys/{name}/ssh"

	PathPrincipals      = "/v1/principals"
	PathPrincipal       = "/v1/principals/{name}"
	PathRevokePrincipal = "/v1/principals/{name}/revoke"
	PathTokens          = "/v1/tokens"
	PathToken           = "/v1/tokens/{name}"
	PathRevokeToken     = "/v1/tokens/{name}/revoke"
	PathProposeBinding  = "/v1/acme-binding-proposals"
	PathBindAccount     = "/v1/acme-bindings"
	PathIDPs            = "/v1/idps"
	PathIDP             = "/v1/idps/{name}"
	PathRemoveIDP       = "/v1/idps/{name}/remove"

	PathChallenge      = "/v1/login/challenge"
	PathLogin          = "/v1/login"
	PathLoginProviders = "/v1/login/providers"
	PathWhoAmI         = "/v1/auth/whoami"
	PathCanI           = "/v1/auth/can-i"
	PathRenewCert      = "/v1/auth/certificate"
	PathSession        = "/v1/auth/session"

	// The console: pages for a browser. They are not part of the API and its description.
	PathConsole        = "/console/"
	PathConsoleCode    = "/console/code"
	PathConsoleSession = "/console/session"

	PathNodes           = "/v1/nodes"
	PathNode            = "/v1/nodes/{name}"
	PathJoinTokens      = "/v1/node-tokens"
	PathPromote         = "/v1/nodes/{name}/promote"
	PathDemote          = "/v1/nodes/{name}/demote"
	PathQuarantine      = "/v1/nodes/{name}/quarantine"
	PathUnseal          = "/v1/nodes/{name}/unseal"
	PathAcknowledgeLoss = "/v1/nodes/{name}/acknowledge-journal-loss"
	PathRemoveNode      = "/v1/nodes/{name}/remove"
	PathRebuild         = "/v1/nodes/{name}/rebuild"
	PathReapply         = "/v1/nodes/{name}/reapply"
	PathReprovision     = "/v1/nodes/{name}/reprovision"
	PathNodeExposure    = "/v1/nodes/{name}/exposure"
	PathOrphans         = "/v1/nodes/{name}/orphans"
	PathRemoveOrphan    = "/v1/nodes/{name}/remove-orphan"
	PathTransferLeader  = "/v1/cluster/transfer-leader"
	PathCluster         = "/v1/cluster"
	PathRaiseFormat     = "/v1/cluster/raise-format"
	PathRotateACME      = "/v1/acme/rotate-secret"
	PathRotateGossip    = "/v1/cluster/rotate-gossip-key"
	PathConfirmRecovery = "/v1/cluster/confirm-recovery"

	PathConsumers       = "/v1/consumers"
	PathConsumer        = "/v1/consumers/{name}"
	PathRetireConsumer  = "/v1/consumers/{name}/retire"
	PathEnrolConsumer   = "/v1/consumers/{name}/enrol"
	PathCanaryChallenge = "/v1/consumers/{name}/challenge" // ?key= and &instance=
	PathConfirmations   = "/v1/consumers/{name}/confirmations"
	PathEndReport       = "/v1/consumers/{name}/end-report"
	PathWaiveConsumer   = "/v1/consumers/{name}/waive"

	PathIssuers             = "/v1/issuers"
	PathIssuer              = "/v1/issuers/{name}"
	PathIssuerTerms         = "/v1/issuers/{name}/terms"
	PathImportCACert        = "/v1/issuers/{name}/import"
	PathIssuerRequest       = "/v1/issuers/{name}/csr"
	PathAffected            = "/v1/issuers/{name}/affected" // ?node=
	PathIssueCertificate    = "/v1/issuers/{name}/certificates"
	PathCertificates        = "/v1/certificates"
	PathCertificate         = "/v1/certificates/{name}" // name is a serial number
	PathRevokeCertificates  = "/v1/revocations/certificates"
	PathReleaseCertificates = "/v1/releases/certificates"
	PathRenewCertificate    = "/v1/certificates/{name}/renew"
	PathRevokeCertificate   = "/v1/certificates/{name}/revoke"
	PathProfiles            = "/v1/profiles"
	PathProfile             = "/v1/profiles/{name}"
	PathDropProfile         = "/v1/profiles/{name}/drop"

	PathProposals        = "/v1/proposals"
	PathProposal         = "/v1/proposals/{name}"
	PathStatement        = "/v1/proposals/{name}/statement" // the exact text that approvers sign
	PathApprove          = "/v1/proposals/{name}/approve"
	PathReject           = "/v1/proposals/{name}/reject"
	PathWithdrawProposal = "/v1/proposals/{name}/withdraw"

	PathOperations       = "/v1/operations"
	PathOperation        = "/v1/operations/{name}"
	PathEvents           = "/v1/events"
	PathLog              = "/v1/log"
	PathLogProof         = "/v1/log/proof"
	PathAudit            = "/v1/audit"
	PathAuditCheck       = "/v1/audit/check"
	PathStatus           = "/v1/status"
	PathInventory        = "/v1/reports/inventory"
	PathRotationReport   = "/v1/reports/rotation"
	PathDependents       = "/v1/reports/dependents/{name}"
	PathRevocationReport = "/v1/reports/revocations"
	PathRenewalReport    = "/v1/reports/renewals"
	PathCalendar         = "/v1/reports/certificates"
	PathSignatureReport  = "/v1/reports/signatures/{name}"
	PathSnapshot         = "/v1/snapshot"
	PathOpenAPI          = "/v1/openapi.json"
)

// Paths of the public listener.
const (
	PathWellKnownJWKS = "/.well-known/jwks.json"
	PathKeyJWKS       = "/keys/{name}/jwks.json"
	PathTrustSet      = "/keys/{name}/trust-set" // the JWK Set, signed
	PathKRL           = "/keys/{name}/krl"       // OpenSSH's revocation list
	PathKeyFile       = "/keys/{name}/{file}"    // {kid}.pem; the pattern matches everything but jwks.json
	PathKeyStatus     = "/status/keys/{name}"
	PathKIDStatus     = "/status/kid/{kid}"
	PathCheckpoint    = "/log/checkpoint"
	PathTile          = "/log/tile/{tile...}"
	PathCertStatus    = "/status/certificates/{serial}"
	PathIssuerFile    = "/issuers/{name}/{file}" // {kid}.crt, chain.pem, spiffe.json
	PathRoots         = "/roots.pem"
	PathCRL           = "/crl/{name}/{file}" // {kid}.crl, and {kid}.{shard}.crl
	PathOCSP          = "/ocsp"              // POST; GET with the request in base64 after it
	PathTimestamp     = "/tsa/{name}"        // POST
	PathLive          = "/livez"
	PathReady         = "/readyz"
)

// Query parameters.
const (
	QueryPlan     = "plan"     // true: change nothing and return what would happen
	QueryLimit    = "limit"    // items of a page, at most MaxListLimit
	QueryCursor   = "cursor"   // Next of the previous page
	QuerySelector = "selector" // selects by labels: "team=rel,tier!=dev,team"
	QueryWait     = "wait"     // a level of an operation, or a duration for events
	QueryWithin   = "within"   // how long to hold the request for that level, "30s"
	QueryFrom     = "from"     // events after this position, or log leaves from this number on
	QueryLeaf     = "leaf"     // number of a leaf for which a proof is wanted
	QueryOldSize  = "old_size" // size of an earlier log for which a proof is wanted
	QueryKey      = "key"
	QueryInstance = "instance" // name of a consumer's instance
	QueryVersion  = "version"
	QueryKID      = "kid"
	QueryNode     = "node"
	QueryKind     = "kind"
	QueryState    = "state"
	QueryPurpose  = "purpose"
	QueryOwner    = "owner"
	QueryMatch    = "match" // a part of a key's name, owner or business reason, in any letter case
	QueryActor    = "principal"
	QueryRequest  = "request_id"  // of audit records
	QuerySince    = "since"       // RFC 3339, at or after
	QueryUntil    = "until"       // RFC 3339, before
	QueryNonce    = "nonce"       // for a signed answer; chosen by the caller
	QueryPart     = "part"        // "true": the proposal is for a change set; in a list, include the parts of sets
	QueryBreak    = "break_glass" // why a change must not wait for its approvals
	QueryIssuer   = "issuer"
	QueryProfile  = "profile"
	QueryName     = "subject" // any name in a certificate; '*' matches any characters
	QueryExpires  = "expires_before"
	QueryLasts    = "expires_after"
	QuerySerials  = "serials" // of certificates, separated by commas; at most MaxSerials
	QueryFormat   = "format"  // of an export: pem, der, jwks, ssh, krl; of a report: json, csv
)

// Path fills the {name} of a pattern.
func Path(pattern, name string) string {
	const hole = "{name}"
	for i := 0; i+len(hole) <= len(pattern); i++ {
		if pattern[i:i+len(hole)] == hole {
			return pattern[:i] + url.PathEscape(name) + pattern[i+len(hole):]
		}
	}
	return pattern
}
