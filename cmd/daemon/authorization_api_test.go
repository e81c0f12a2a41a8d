//go:build linux

package daemon

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// apiRow describes a request to a route of the API. Its strings may contain tenant variables.
type apiRow struct {
	name   string // operation id, optionally followed by ": " and a variant
	object string // {name} in the path, optionally followed by a query
	body   string
	edits  string // for PUT: the field of the current object that body is merged into
	shows  string // text without which a success counts as hidden
	commit bool   // skip the dry run
	want   expect
}

func (f *tenantFixture) apiRows() []apiRow {
	const (
		keyManagers = asOwner | asAdmin | asOperator
		keyReaders  = asOwner | globalRoles
		auditors    = asAdmin | asAuditor
		outsiders   = asOtherTenant | asOtherSession | noRole

		// A principal without roles can still follow the requests that it made.
		proposalReaders  = keyManagers | asSession | asApprover | asAuditor | asRoleRemoved
		operationReaders = asOwner | asSession | auditors | asRoleRemoved
		notAuditors      = asOperator | asApprover | asSigner | asConsumer

		comment = `{"comment":"test"}`
		reason  = `{"reason":"test"}`
		newKey  = `{"name":"$t-new","alg":"ES256",` + ownerAndReason
		profile = `{"terms":{"usage":["digitalSignature"],"extended_usage":["serverAuth"],"keys":["P-256"],"default_validity":"1d","max_validity":"1d","names":[{"requester":"$t","dns":["**"]}]}}`
	)
	only := func(callers callerSet) expect { return expect{allowed: callers} }
	keyList := expect{allowed: keyReaders | asSession, hidden: outsiders}
	eventList := expect{allowed: keyReaders | asSession, hidden: asOtherTenant | asOtherSession}
	needsProfileRule := expect{allowed: asOwner, "certificate_refused": asSigner}

	return []apiRow{
		{name: "live", want: only(allUsers)},
		{name: "ready", want: only(allUsers)},
		{name: "cluster.members", object: "?nonce=test", want: only(allUsers)},
		// Without the Upgrade header, an authenticated caller gets as far as the check of that header.
		{name: "node.tunnel", object: "?to=" + f.n1.config.Advertise.API, want: expect{"invalid": anyRole | noRole}},
		{name: "openapi", want: only(allUsers)},
		{name: "openapi.public", want: only(allUsers)},

		{name: "key.create", body: newKey + `,"purpose":"artifact"}`, want: only(keyManagers)},
		{name: "key.create: certified by own issuer", body: newKey + `,"purpose":"code","issuer":"$t-ca"}`, want: only(keyManagers)},
		{name: "key.create: certified by another's issuer", body: newKey + `,"purpose":"code","issuer":"bob-ca"}`, want: only(asAdmin | asOperator)},
		{name: "key.create: own token issuer", body: newKey + `,"purpose":"token","policy":{"publish":true,"issuer":"https://127.0.0.1/$t"}}`, want: only(keyManagers)},
		{name: "key.create: another's token issuer", body: newKey + `,"purpose":"token","policy":{"publish":true,"issuer":"https://127.0.0.1/bob"}}`, want: only(asAdmin | asOperator)},
		{name: "key.create: another's token issuer respelled", body: newKey + `,"purpose":"token","policy":{"publish":true,"issuer":"https://127.0.0.1/%62ob/"}}`, want: only(asAdmin | asOperator)},
		{name: "key.list", shows: "$t-key", want: keyList},
		{name: "key.list: cursor names another's key", object: "?limit=1&cursor=alice-tsa", shows: "bob-", want: expect{allowed: globalRoles | asOtherTenant | asOtherSession, hidden: asOwner | asSession | noRole}},
		{name: "key.show", object: "$t-key", want: only(keyReaders | asSession)},
		{name: "key.versions", object: "$t-key", want: only(keyReaders)},
		{name: "key.history", object: "$t-key", want: only(keyReaders | asSession)},
		{name: "key.export", object: "$t-key", want: only(keyReaders)},
		{name: "key.policy.get", object: "$t-key", want: only(keyReaders)},
		{name: "key.policy.set", object: "$t-jwt", edits: "policy", body: `{"max_ttl":"1m"}`, want: only(keyManagers)},
		{name: "key.policy.set: another's token issuer", object: "$t-jwt", edits: "policy", body: `{"issuer":"https://127.0.0.1/bob"}`, want: only(asAdmin | asOperator)},
		{name: "key.confirm", object: "$t-key", body: `{"business_reason":"test"}`, want: only(keyManagers)},
		{name: "key.rotate", object: "$t-key", body: comment, want: only(keyManagers)},
		{name: "key.activate", object: "$t-rotating", body: `{"early":true,"comment":"test"}`, want: only(keyManagers)},
		{name: "key.suspend", object: "$t-key", body: comment, want: only(keyManagers | asApprover)},
		{name: "key.resume", object: "$t-suspended", body: comment, want: only(keyManagers)},
		{name: "key.deactivate", object: "$t-key", body: comment, want: only(keyManagers)},
		{name: "key.revoke", object: "$t-key", body: `{"reason":"keyCompromise"}`, want: only(keyManagers | asApprover)},
		{name: "key.revoke: kid of another key", object: "bob-key", body: `{"reason":"keyCompromise","kid":"$kid"}`, want: expect{"instance_not_found": asOtherTenant | asAdmin | asOperator | asApprover}},
		{name: "key.destroy", object: "$t-revoked", body: `{"version":1,"comment":"test"}`, want: only(keyManagers)},
		{name: "key.replace", object: "$t-key", body: `{"emergency":true,"reason":"keyCompromise"}`, want: only(keyManagers)},

		{name: "key.create: shared", body: newKey + `,"purpose":"artifact","sharing":{"no_escrow":true}}`, want: only(asOwner | asAdmin)},
		{name: "key.create: import", body: newKey + `,"purpose":"artifact","sharing":{"public_key":$publicKey}}`, want: only(asOwner | asAdmin)},
		{name: "key.create: import certified by another's issuer", body: newKey + `,"purpose":"code","issuer":"bob-ca","sharing":{"public_key":$publicKey}}`, want: only(asAdmin)},
		{name: "key.create: import with a kid", body: newKey + `,"purpose":"token","sharing":{"public_key":$publicKey,"kid":"new"}}`, want: only(asOwner | asAdmin)},
		{name: "key.create: import with another key's kid", body: newKey + `,"purpose":"token","sharing":{"public_key":$publicKey,"kid":"$kid"}}`, want: expect{"invalid": asOwner | asAdmin | asOperator}},
		{name: "key.create: import with a kid like another key's", body: newKey + `,"purpose":"token","sharing":{"public_key":$publicKey,"kid":"$kid.2"}}`, want: expect{"already_exists": asOwner | asAdmin}},
		{name: "key.create: adopt", body: newKey + `,"purpose":"artifact","sharing":{"public_key":$publicKey,"object":"pkcs11:id=%07"}}`, want: only(asAdmin)},
		{name: "key.rotate: change algorithm", object: "$t-key", body: `{"alg":"ML-DSA-44"}`, want: only(keyManagers)},
		{name: "key.rotate: shared", object: "$t-shared", body: comment, want: only(keyManagers)},
		{name: "key.rotate: change escrow", object: "$t-shared", body: `{"sharing":{"no_escrow":true}}`, want: only(asOwner | asAdmin)},
		{name: "key.rotate: change custody below another's issuer", object: "$t-sub", body: `{"sharing":{"no_escrow":true}}`, want: only(asAdmin)},
		{name: "key.transfers", object: "$t-shared", want: only(asOwner | asAdmin)},
		{name: "key.escrow", object: "$t-shared", want: only(asOwner | asAdmin)},
		// The only signer holds the key already, which only authorized callers are told.
		{name: "key.share", object: "$t-shared", body: `{"node":"n1"}`, want: expect{"illegal_transition": asOwner | asAdmin}},
		{name: "key.share: cancel", object: "$t-shared", body: `{"node":"n1","cancel":true}`, want: expect{"illegal_transition": asOwner | asAdmin}},
		{name: "key.envelopes", object: "$t-shared", body: `{"version":1,"kid":"$kid","envelopes":[{"transfer":"000102030405060708090a0b0c0d0e0f","node":"n1","data":"AA=="}]}`, want: expect{"invalid": asOwner | asAdmin}},

		{name: "rotation.list", shows: "$t-rotating", want: keyList},
		{name: "rotation.list: soon", object: "?state=soon", shows: "$t-", want: keyList},
		{name: "rotation.show", object: "$t-rotating", want: only(keyReaders | asSession)},
		{name: "rotation.pause", object: "$t-key", body: reason, want: only(keyManagers)},
		{name: "rotation.resume", object: "$t-suspended", body: comment, want: only(keyManagers)},
		{name: "rotation.skip", object: "$t-rotating", body: comment, want: only(keyManagers)},
		{name: "rotation.rollback", object: "$t-rotating", body: comment, want: only(keyManagers)},

		{name: "key.sign", object: "$t-key", body: signBody, want: only(asOwner | asSigner)},
		{name: "key.sign: batch", object: "$t-key", body: `{"items":[` + signBody + `]}`, want: only(asOwner | asSigner)},
		{name: "key.sign: kid of another key", object: "bob-key", body: `{"message":"aGk=","kid":"$kid"}`, want: expect{"instance_not_here": anyRole | noRole}},
		{name: "key.sign: with a CA key", object: "$t-ca", body: signBody, want: expect{"wrong_purpose": asOwner | asSigner}},
		{name: "key.sign: with an SSH CA key", object: "$t-ssh", body: signBody, want: expect{"wrong_purpose": asOwner | asSigner}},
		{name: "key.sign: with a timestamp key", object: "$t-tsa", body: signBody, want: expect{"wrong_purpose": asOwner | asSigner}},
		{name: "key.jwt", object: "$t-jwt", body: `{"claims":{"sub":"test","aud":"test"}}`, want: only(asOwner | asSigner)},
		{name: "key.jwt: payload", object: "$t-jwt", body: `{"payload":$payload}`, want: only(asOwner | asSigner)},
		{name: "key.jwt: payload with an artifact key", object: "$t-key", body: `{"payload":$payload}`, want: expect{"wrong_purpose": asOwner | asSigner}},
		{name: "key.jwt: payload with another's iss", object: "bob-jwt", body: `{"payload":$payload}`, want: expect{"claims_refused": asSigner | asOtherTenant}},
		{name: "key.verify", object: "$t-key", body: `{"message":"aGk=","signature":"MAYCAQECAQE="}`, want: only(keyReaders)},
		{name: "lookup", body: `{"kids":["$kid"]}`, shows: "$t-key", want: expect{allowed: keyReaders, hidden: asOtherTenant}},
		{name: "lookup: issuer", body: `{"issuers":["$issuerHash"]}`, shows: "$caKID", want: only(anyRole)},
		{name: "lookup: certificate", body: `{"serials":["$caKID:$serial"]}`, shows: `"owner":"$t"`, want: expect{allowed: keyReaders, hidden: asOtherTenant}},
		{name: "lookup: certificate's status", body: `{"serials":["$caKID:$serial"]}`, shows: `"status":"good"`, want: only(anyRole)},
		{name: "lookup: token", body: `{"tokens":["$tokenHash"]}`, shows: "$token", want: expect{allowed: asOwner | asAdmin, hidden: asOtherTenant | asAuditor | notAuditors}},
		{name: "lookup: login key", body: `{"keys":["$sshKeyHash"]}`, shows: `"owner":"$t"`, want: expect{allowed: asOwner | auditors, hidden: asOtherTenant | notAuditors}},
		{name: "ssh.sign", object: "$t-ssh", body: `{"public_key":$sshKey,"hosts":["$t.test"]}`, want: only(asOwner | asSigner)},
		{name: "ssh.sign: login root", object: "$t-ssh", body: `{"public_key":$sshKey,"logins":["root"]}`, want: needsProfileRule},

		{name: "principal.list", shows: `"name":"$t"`, want: expect{allowed: auditors, hidden: asOwner | asOtherTenant | sessions}},
		{name: "principal.list: team", shows: "$t-bot", want: expect{allowed: auditors | asOwner | asSession, hidden: asOtherTenant | asOtherSession}},
		{name: "principal.show: team", object: "$t-bot", want: only(auditors | asOwner | asSession)},
		{name: "principal.show: created by an admin", object: "$t-central", want: only(auditors)},
		{name: "principal.show", object: "$t", want: only(auditors | asOwner | asSession | asRoleRemoved)},
		{name: "principal.add", body: `{"name":"$t-new","roles":["signer:$t-key"]}`, want: only(asAdmin | asOwner)},
		{name: "principal.add: with new credentials", body: `{"name":"$t-new","kind":"service","roles":["signer:shared-ca"],"ssh_keys":[$sshKey],"jwts":["ci sub=new"]}`, want: only(asAdmin | asOwner)},
		{name: "principal.add: outside the prefix", body: `{"name":"web-01","roles":["signer:shared-ca"]}`, want: only(asAdmin)},
		{name: "principal.add: with a dot", body: `{"name":"$t-new.bob","roles":["signer:shared-ca"]}`, want: only(asAdmin)},
		{name: "principal.add: matches another's profile rule", body: `{"name":"$t-prod","roles":["signer:shared-ca"]}`, want: only(asAdmin)},
		{name: "principal.add: matches a rule for part of the team", body: `{"name":"$t-release-1","roles":["signer:shared-ca"]}`, want: only(asAdmin)},
		{name: "principal.add: more keys", body: `{"name":"$t-new","roles":["signer:*"]}`, want: only(asAdmin)},
		{name: "principal.add: another's key", body: `{"name":"$t-new","roles":["signer:bob-key"]}`, want: only(asAdmin)},
		{name: "principal.add: admin", body: `{"name":"$t-new","roles":["admin:$t-*"]}`, want: only(asAdmin)},
		{name: "principal.add: operator", body: `{"name":"$t-new","roles":["operator:$t-*"]}`, want: only(asAdmin)},
		{name: "principal.add: approver", body: `{"name":"$t-new","roles":["approver:$t-*"]}`, want: only(asAdmin)},
		{name: "principal.add: person", body: `{"name":"$t-new","kind":"person","roles":["signer:$t-key"]}`, want: only(asAdmin)},
		{name: "principal.add: another's SSH key", body: `{"name":"$t-new","kind":"service","roles":["signer:$t-key"],"ssh_keys":[` + strconv.Quote(authorizedKey(f.tenants[asOtherTenant].sshKey)) + `]}`, want: only(asAdmin)},
		{name: "principal.add: another's JWT", body: `{"name":"$t-new","roles":["signer:$t-key"],"jwts":["ci sub=bob ref=main"]}`, want: only(asAdmin)},
		{name: "principal.add: grant to the team", body: `{"name":"$t-bot","add":true,"roles":["signer:shared-ca"]}`, want: only(asAdmin | asOwner)},
		{name: "principal.add: grant more to the team", body: `{"name":"$t-bot","add":true,"roles":["signer:*"]}`, want: only(asAdmin)},
		{name: "principal.add: JWT with a scope", body: `{"name":"$t-new","roles":["signer:$t-key"],"jwts":["ci sub=new scope has sign"]}`, want: only(asAdmin | asOwner)},
		{name: "principal.add: a scope that another's JWT can have", body: `{"name":"$t-new","roles":["signer:$t-key"],"jwts":["ci scope has sign"]}`, want: only(asAdmin)},
		{name: "principal.add: replace an admin's account", body: `{"name":"$t-central","replace":true,"roles":["signer:$t-key"],"jwts":["ci sub=new"]}`, want: only(asAdmin)},
		{name: "principal.add: grant to a widened account", body: `{"name":"$t-wide","add":true,"jwts":["ci sub=new"]}`, want: only(asAdmin)},
		{name: "principal.add: credential for a reserved name", body: `{"name":"$t-reserved","add":true,"jwts":["ci sub=new"]}`, want: only(asAdmin)},
		{name: "principal.add: ungrant from a reserved name", body: `{"name":"$t-reserved","take":true,"roles":["signer:$t-jwt"]}`, want: only(asAdmin | asOwner)},
		{name: "principal.revoke: reserved name", object: "$t-reserved", body: `{}`, want: only(asAdmin | asOwner)},
		{name: "token.create: reserved name", body: `{"principal":"$t-reserved"}`, want: only(asAdmin)},
		{name: "principal.revoke: team", object: "$t-bot", body: `{}`, want: only(asAdmin | asOwner)},
		{name: "principal.revoke: created by an admin", object: "$t-central", body: `{}`, want: only(asAdmin)},
		{name: "token.create: team", body: `{"principal":"$t-bot"}`, want: only(asAdmin | asOwner)},
		{name: "token.create: created by an admin", body: `{"principal":"$t-central"}`, want: only(asAdmin)},
		{name: "token.create: widened account", body: `{"principal":"$t-wide"}`, want: only(asAdmin)},
		{name: "token.revoke: team", object: "$botToken", body: `{}`, want: only(asAdmin | asOwner)},
		{name: "source.revoke: team", body: `{"sources":["token:$botToken","principal:$t-bot"]}`, want: only(asAdmin | asOwner)},
		{name: "source.revoke: created by an admin", body: `{"sources":["principal:$t-central"]}`, want: only(asAdmin)},
		{name: "principal.add: grant", body: `{"name":"$t","add":true,"roles":["signer:*"]}`, want: only(asAdmin)},
		{name: "principal.add: ungrant", body: `{"name":"$t","take":true,"roles":["signer:$t-*"]}`, want: only(asAdmin)},
		{name: "principal.revoke", object: "$t", body: `{}`, want: only(asAdmin)},
		{name: "token.list", object: "?principal=$t", shows: "$token", want: expect{allowed: asOwner | asAdmin, hidden: asOtherTenant | asAuditor | notAuditors}},
		{name: "token.show", object: "$token", want: expect{allowed: asOwner | asAdmin, "token_not_found": asOtherTenant | asAuditor | notAuditors}},
		{name: "token.create", body: `{"principal":"$t"}`, want: only(asAdmin)},
		{name: "token.revoke", object: "$token", body: `{}`, want: only(asOwner | asAdmin)},
		{name: "source.revoke", body: `{"sources":["token:$token"]}`, want: only(asOwner | asAdmin)},
		{name: "source.revoke: with a provider", body: `{"sources":["token:$token","idp:ci"]}`, want: only(asAdmin)},
		{name: "source.revoke: person", body: `{"sources":["person:corp/$t@example.test"]}`, want: only(asAdmin)},
		{name: "principal.add: single sign-on only", body: `{"name":"$t-central","add":true,"sso_only":true}`, want: only(asAdmin)},
		{name: "principal.add: lift single sign-on only", body: `{"name":"staff","take":true,"sso_only":true}`, want: only(asAdmin)},
		{name: "token.create: single sign-on only", body: `{"principal":"staff"}`, want: expect{}},
		{name: "source.revoke: unrecorded", body: `{"sources":["unrecorded:$t"]}`, want: only(asAdmin)},
		{name: "acme.propose-binding", body: `{"principal":"$t","issuer":"$t-ca"}`, want: only(asAdmin)},
		{name: "acme.bind", body: `{"principal":"$t","issuer":"$t-ca"}`, want: only(asAdmin)},
		{name: "acme.rotate-secret", body: `{}`, want: only(asAdmin)},
		{name: "idp.list", want: only(auditors)},
		{name: "idp.show", object: "ci", want: only(auditors)},
		{name: "idp.add", body: fmt.Sprintf(`{"name":"new","issuer":"%s/new","audience":"chancery","jwks":%q}`, f.idp.URL, f.idp.Keys()), want: only(asAdmin)},
		{name: "idp.add: single sign-on", body: fmt.Sprintf(`{"name":"new","issuer":"%s/new","audience":"chancery","jwks":%q,"sso":true}`, f.idp.URL, f.idp.Keys()), want: only(asAdmin)},
		{name: "idp.remove", object: "ci", body: `{}`, want: only(asAdmin)},
		{name: "login.providers", shows: ssoClientID, want: only(allUsers)},
		{name: "login.challenge", body: `{"principal":"$t"}`, want: only(allUsers)},
		{name: "auth.whoami", want: only(anyRole | noRole | sessions)},
		{name: "auth.can-i", body: `{"verb":"sign","key":"$t-key"}`, want: only(anyRole | noRole)},
		{name: "auth.session", body: `{}`, want: only(anyRole)},
		{name: "auth.renew: with a token", body: `{}`, want: expect{"invalid": anyRole | noRole}},

		{name: "node.list", want: only(anyRole | sessions)},
		{name: "node.show", object: "n2", want: only(anyRole)},
		{name: "node.orphans", object: "n1", want: only(anyRole)},
		{name: "node.exposure", object: "n2", want: only(auditors)},
		{name: "node.token", body: `{}`, want: only(asAdmin)},
		{name: "node.promote", object: "n2", body: `{"signer":true}`, want: only(asAdmin)},
		{name: "node.demote", object: "n2", body: `{}`, want: expect{"not_a_voter": asAdmin}},
		{name: "node.demote: the only voter", object: "n1", body: `{}`, want: expect{"last_voter": asAdmin}},
		{name: "node.quarantine", object: "n2", body: reason, want: only(asAdmin)},
		{name: "node.quarantine: drain", object: "n2", body: `{"reason":"test","drain":"1h"}`, want: only(asAdmin)},
		{name: "node.unseal", object: "n2", body: reason, want: only(asAdmin)},
		{name: "node.remove", object: "n2", body: reason, want: only(asAdmin)},
		{name: "node.reapply", object: "n1", body: `{}`, want: expect{"precondition_failed": asAdmin}},
		{name: "node.reprovision", object: "n1", body: `{"all":true}`, want: only(asAdmin)},
		{name: "cluster.transfer-leader", body: `{}`, want: only(asAdmin)},
		{name: "cluster.show", want: only(anyRole)},
		{name: "cluster.set", edits: "settings", body: `{"insecure_trust_anchors":true}`, want: only(asAdmin)},
		{name: "cluster.rotate-gossip-key", body: `{}`, want: only(asAdmin)},
		// In a new cluster these have nothing to do, which only authorized callers are told.
		{name: "node.remove-orphan", object: "n1", body: `{"id":"0123456789abcdef0123456789abcdef","reason":"test"}`, want: expect{"instance_not_found": asAdmin}},
		{name: "cluster.raise-format", body: `{}`, want: expect{"format_refused": asAdmin}},
		{name: "cluster.confirm-recovery", body: comment, want: expect{"conflict": asAdmin | asOperator}},
		// This route only refers the caller to the local command.
		{name: "node.rebuild", object: "n2", body: reason, want: expect{"not_available": anyRole | noRole}},

		{name: "issuer.create", body: newKey + `,"kind":"issuing","parent":"$t-ca"}`, want: only(asOwner | asAdmin)},
		{name: "issuer.create: below another's issuer", body: newKey + `,"kind":"issuing","parent":"bob-ca"}`, want: only(asAdmin)},
		{name: "issuer.create: ACME accounts of another principal", body: newKey + `,"kind":"root","node":"n1","terms":` + challengeTerms("global-signer") + `}`, want: only(asAdmin)},
		{name: "issuer.set", object: "$t-sub", body: `{"ocsp_valid":"2h"}`, want: only(asOwner | asAdmin)},
		{name: "issuer.set: lift constraints below another's issuer", object: "$t-sub", body: `{"names":{}}`, want: only(asAdmin)},
		{name: "issuer.set: ACME accounts of another principal", object: "$t-ca", body: challengeTerms("global-signer"), want: only(asAdmin)},
		{name: "issuer.create: existing CA", body: newKey + `,"kind":"root","no_crl":true,"sharing":$existingCA}`, want: only(asOwner | asAdmin)},
		// The CA was not imported, which only authorized callers are told.
		{name: "issuer.import-crl", object: "$t-ca", body: `{"crl":{"sha256":"` + strings.Repeat("A", 43) + `="}}`, want: expect{"invalid": asOwner | asAdmin}},
		{name: "cert.import", object: "$t-ca", body: `{"batches":[{"sha256":"` + strings.Repeat("A", 43) + `=","count":1}]}`, want: expect{"invalid": asOwner | asAdmin}},
		{name: "cert.import-batch", object: "$t-ca", body: `{"crl_sha256":"` + strings.Repeat("A", 43) + `=","certificates":["AA=="]}`, want: expect{"invalid": asOwner | asAdmin}},
		{name: "issuer.cross-sign", object: "$t-ca", body: `{"by":"$t-root2"}`, want: only(asOwner | asAdmin)},
		{name: "issuer.cross-sign: by another's root", object: "$t-ca", body: `{"by":"bob-root2"}`, want: only(asAdmin)},
		{name: "issuer.move", object: "$t-sub", body: `{"parent":"$t-ca"}`, want: only(asOwner | asAdmin)},
		{name: "issuer.move: below another's issuer", object: "$t-sub", body: `{"parent":"bob-ca"}`, want: only(asAdmin)},
		{name: "issuer.import-parent-crl", object: "$t-external", body: `{"crl":"MAA="}`, want: expect{"invalid": asOwner | asAdmin}},
		{name: "ceremony.show", want: only(asAdmin)},
		{name: "issuer.csr", object: "$t-external", body: `{}`, want: only(keyManagers)},
		{name: "issuer.import: certificate for a generated root", object: "$t-root2", body: `{"certificate":$caPEM}`, want: expect{"invalid": asOwner | asAdmin}},
		{name: "issuer.import", object: "$t-external", body: `{"certificate":$caPEM}`, want: only(asAdmin)},
		{name: "issuer.create: external", body: newKey + `,"kind":"external"}`, want: only(asAdmin)},
		{name: "profile.set", object: "$t-new", body: profile, want: only(asAdmin)},
		{name: "profile.put", object: "$t-new", body: profile, want: only(asAdmin)},
		{name: "profile.drop", object: "server", body: comment, want: only(asAdmin)},
		{name: "cert.issue", object: "$t-ca", body: `{"profile":"server","csr":$csr,"dns":["$t.test"]}`, want: only(asOwner | asSigner)},
		{name: "cert.issue: code signing", object: "$t-ca", body: `{"profile":"code","csr":$csr}`, want: needsProfileRule},
		{name: "cert.issue: timestamping", object: "$t-ca", body: `{"profile":"timestamp","csr":$csr,"ttl":"1d"}`, want: needsProfileRule},
		{name: "cert.issue: OCSP responder", object: "$t-ca", body: `{"profile":"ocsp","csr":$csr}`, want: expect{"profile_not_found": asOwner | asSigner}},
		{name: "cert.revoke-one", object: "$serial", body: `{"reason":"superseded"}`, want: only(keyManagers)},
		{name: "cert.revoke-one: SSH", object: "$sshSerial", body: `{"reason":"superseded"}`, want: only(keyManagers)},
		{name: "cert.revoke", body: `{"issuer":"$t-ca","serials":["$serial"],"reason":"superseded"}`, want: only(keyManagers)},
		{name: "cert.revoke: through another issuer", body: `{"issuer":"bob-ca","serials":["$serial"],"reason":"superseded"}`, want: expect{"certificate_not_found": keyManagers | asOtherTenant}},
		{name: "cert.revoke: by PEM", body: `{"certificates":[$leafPEM],"reason":"superseded"}`, want: only(keyManagers)},
		{name: "cert.revoke: by PEM through another issuer", body: `{"issuer":"bob-ca","certificates":[$leafPEM],"reason":"superseded"}`, want: expect{"certificate_not_found": asOtherTenant | asAdmin | asOperator}},
		{name: "cert.release: by PEM", body: `{"certificates":[$heldPEM]}`, want: only(keyManagers)},
		{name: "cert.release", body: `{"issuer":"$t-ca","serials":["$heldSerial"]}`, want: only(keyManagers)},
		{name: "cert.release: through another issuer", body: `{"issuer":"bob-ca","serials":["$heldSerial"]}`, want: expect{"certificate_not_found": asOtherTenant | asAdmin | asOperator}},
		{name: "issuer.list", shows: "$t-ca", want: eventList},
		{name: "issuer.show", object: "$t-ca", want: only(keyReaders | asSession)},
		{name: "issuer.affected", object: "$t-ca?node=n1", want: only(keyReaders)},
		{name: "profile.list", want: only(anyRole)},
		{name: "profile.show", object: "server", want: only(anyRole)},
		{name: "cert.list", object: "?issuer=$t-ca", shows: "$serial", want: eventList},
		{name: "cert.renewal", object: "$serial", want: only(allUsers)},
		{name: "cert.show", object: "$serial", want: only(keyReaders | asSession)},
		{name: "report.renewals", want: only(anyRole | sessions)},
		{name: "report.certificates", want: only(anyRole | sessions)},
		{name: "consumer.list", shows: "$t-app", want: expect{allowed: keyManagers | asApprover | asAuditor | asSession, hidden: asOtherTenant | asOtherSession}},
		{name: "consumer.show", object: "$t-app", want: only(keyManagers | asApprover | asAuditor | asSession)},

		{name: "consumer.register", body: `{"name":"$t-new","owner":"me","keys":["$t-key"]}`, want: only(keyManagers)},
		{name: "consumer.register: for another's key too", body: `{"name":"$t-new","owner":"me","keys":["$t-key","bob-key"]}`, want: only(asAdmin | asOperator)},
		{name: "consumer.register: under a principal's name", body: `{"name":"admin","owner":"me","keys":["$t-key"]}`, want: expect{"already_exists": keyManagers}},
		// A test identity also requires the role signer, and a name that the profile gives the caller.
		{name: "consumer.register: test identity for JWTs", body: `{"name":"$t-new","owner":"me","keys":["$t-jwt"],"test_identity":{"name":"probe","audience":"api"}}`, want: only(asOwner)},
		{name: "consumer.register: test identity for certificates", body: `{"name":"$t-new","owner":"me","keys":["$t-ca"],"test_identity":{"name":"probe"}}`, want: only(asOwner)},
		{name: "consumer.register: test identity for SSH", body: `{"name":"$t-new","owner":"me","keys":["$t-ssh"],"test_identity":{"name":"probe"}}`, want: only(asOwner)},
		{name: "consumer.change: test identity", object: "$t-app", body: `{"owner":"me","keys":["$t-ca"],"test_identity":{"name":"probe"}}`, want: only(asOwner)},
		{name: "consumer.change", object: "$t-app", body: `{"owner":"me","keys":["$t-key"],"enrol":true}`, want: only(keyManagers)},
		{name: "consumer.change: to another's key", object: "$t-app", body: `{"owner":"me","keys":["bob-key"],"enrol":true}`, want: only(asAdmin | asOperator)},
		{name: "consumer.retire", object: "$t-app", body: comment, want: only(keyManagers)},
		{name: "consumer.waive", object: "$t-app", body: `{"key":"$t-key","version":1,"gate":"withdraw","comment":"test"}`, want: only(keyManagers)},
		{name: "consumer.challenge: without the consumer's token", object: consumerChallenge},
		{name: "consumer.samples: without the consumer's token", object: "$t-app?key=$t-key"},
		{name: "consumer.test-tokens: without the consumer's token", object: "$t-app", body: `{"key":"$t-key"}`},
		{name: "consumer.confirm: without the consumer's token", object: "$t-app", body: confirmBody},
		{name: "consumer.end-report: without the consumer's token", object: "$t-app", body: endReportBody},

		{name: "proposal.list", shows: "$proposal", want: expect{allowed: proposalReaders, hidden: outsiders&^asRoleRemoved | asSigner | asConsumer}},
		{name: "proposal.show", object: "$proposal", want: only(proposalReaders)},
		{name: "proposal.statement", object: "$proposal", want: only(proposalReaders)},
		{name: "proposal.reject", object: "$proposal", body: comment, want: only(asApprover)},
		{name: "proposal.combine: a proposal that is no part", body: `{"parts":["$proposal"]}`, want: expect{"invalid": anyRole}},
		{name: "proposal.withdraw", object: "$proposal", body: comment, want: only(asOwner)},

		{name: "operation.list", object: "?principal=$t", shows: "$operation", want: expect{allowed: operationReaders, hidden: outsiders&^asRoleRemoved | notAuditors}},
		{name: "operation.show", object: "$operation", want: expect{allowed: operationReaders, "operation_not_found": outsiders&^asRoleRemoved | notAuditors}},
		{name: "event.list", object: "?key=$t-key", shows: "$t-key", want: eventList},
		{name: "event.list: about principals", object: "?kind=principal", shows: "global-admin", want: expect{allowed: auditors, hidden: asOwner | asOtherTenant | sessions | notAuditors}},
		{name: "status", shows: "$t-suspended", want: eventList},
		{name: "log.search", object: "?key=$t-key", shows: "$t-key", want: eventList},
		{name: "log.search: about principals", object: "?kinds=principal&limit=1000", shows: "global-admin", want: expect{allowed: auditors, hidden: asOwner | asOtherTenant | sessions | notAuditors}},
		{name: "audit.denials", want: only(auditors)},
		{name: "report.trust", object: "?limit=1000", shows: "$t-key", want: eventList},
		{name: "log.list", want: only(auditors)},
		{name: "log.statement", object: "019b7dd0-2c7b-7000-8000-000000000001", want: expect{"not_found": auditors}},
		{name: "log.head", object: "?size=1", want: only(auditors)},
		{name: "log.proof", object: "?leaf=1", want: only(auditors)},
		{name: "audit.list", object: "?key=$t-key", want: only(auditors)},
		{name: "audit.check", want: only(auditors)},
		{name: "audit.acknowledge", object: "n2", body: comment, want: expect{"conflict": asAdmin}},
		{name: "report.inventory", want: only(auditors | asOperator)},
		{name: "report.rotation", want: only(auditors | asOperator)},
		{name: "report.dependents", object: "$t-key", want: only(auditors | asOperator)},
		{name: "report.revocations", shows: "$t-revoked", want: keyList},
		{name: "report.signatures", object: "$t-key", want: only(auditors)},
		{name: "snapshot.save", want: only(asAdmin)},
	}
}

func (f *tenantFixture) apiMatrix() matrix {
	m := matrix{entryPoints: slices.Sorted(maps.Keys(apiEndpoints)), rejections: expect{unauthenticated: noCredential}}
	for _, row := range f.apiRows() {
		m.rows = append(m.rows, matrixRow{row.name, allUsers, row.want, func(t *testing.T, c callerSet) response {
			return f.callAPI(t, f.credential(c), f.target(c), row)
		}})
	}
	m.rows = slices.Concat(m.rows, f.credentialRows(), f.effectRows(), f.profileRows(), f.ssoRows())
	return m
}

const (
	signBody          = `{"message":"aGk="}`
	endReportBody     = `{"key":"$t-key","instance":"stopped"}`
	confirmBody       = `{"key":"$t-key","instance":"host","digest":"$digest"}`
	consumerChallenge = "$t-app?key=$t-key&instance=host"
)

var apiEndpoints = api.Endpoints()

// callAPI sends the request of a row for the objects of a tenant. A change is sent as a dry run,
// which keeps the objects intact. If that is rejected, the real request must be rejected too.
func (f *tenantFixture) callAPI(t *testing.T, as credential, o *tenant, row apiRow) response {
	entry, _, _ := strings.Cut(row.name, ": ")
	route := apiEndpoints[entry]
	name, query, _ := strings.Cut(o.expand(t, row.object), "?")
	target, body := f.apiURL(wire.Path(route.Pattern, name)), o.expand(t, row.body)
	var header []string
	if route.Method == http.MethodPut {
		current, h := f.roundTrip(t, credential{cert: &f.adminCert}, http.MethodGet, target, "")
		header = []string{"If-Match", h.Get("ETag")}
		if row.edits != "" {
			var fields map[string]json.RawMessage
			noError(t, json.Unmarshal(fromJSON[map[string]json.RawMessage](t, current)[row.edits], &fields))
			noError(t, json.Unmarshal([]byte(body), &fields))
			body = fmt.Sprintf("{%q:%s}", row.edits, toJSON(t, fields))
		}
	}
	var plan response
	if !row.commit && slices.Contains(route.Query, wire.QueryPlan) {
		if plan, _ = f.roundTrip(t, as, route.Method, target+"?plan=true&"+query, body, header...); plan.outcome == allowed {
			f.checkSignable(t, as, route.Method, target+"?plan=true&"+query, body, header)
			return plan
		}
	}
	r, _ := f.sendSigned(t, as, route.Method, target+"?"+query, body, header...)
	if plan.outcome != "" && plan.outcome != r.outcome {
		t.Errorf("got %q for the dry run, but %q for the request", plan.outcome, r.outcome)
	}
	return r.showing(o.expand(t, row.shows))
}

// credentialRows cover the credentials other than a principal's token. Each caller presents
// the one that belongs to its own tenant.
func (f *tenantFixture) credentialRows() []matrixRow {
	with := func(pick func(*tenant) credential, row apiRow) matrixRow {
		return matrixRow{row.name, allTenants, row.want, func(t *testing.T, c callerSet) response {
			return f.callAPI(t, pick(f.tenants[c]), f.target(c), row)
		}}
	}
	clientCert := func(o *tenant) credential { return credential{cert: o.clientCert} }
	jwt := func(o *tenant) credential { return credential{token: f.idp.Token("chancery", "sub", o.name)} }
	cookie := func(o *tenant) credential { return credential{cookie: o.session} }
	consumerToken := func(o *tenant) credential { return credential{token: o.consumerToken} }
	enrolmentToken := func(o *tenant) credential { return credential{token: o.enrolmentToken} }
	owner := expect{allowed: asOwner}
	const othersProof = allTenants &^ (asOwner | asRoleRemoved)

	return []matrixRow{
		with(clientCert, apiRow{name: "key.sign: client certificate", object: "$t-key", body: signBody, want: owner}),
		with(clientCert, apiRow{name: "key.rotate: client certificate", object: "$t-key", body: `{}`, want: owner}),
		with(clientCert, apiRow{name: "auth.renew", body: `{}`, want: expect{allowed: asOwner | asOtherTenant | noRole}}),
		with(jwt, apiRow{name: "key.sign: identity provider", object: "$t-key", body: signBody, want: owner}),
		with(jwt, apiRow{name: "key.rotate: identity provider", object: "$t-key", body: `{}`, want: owner}),
		with(cookie, apiRow{name: "key.show: console cookie", object: "$t-key", want: owner}),
		with(cookie, apiRow{name: "key.sign: console cookie", object: "$t-key", body: signBody, want: expect{unauthenticated: allTenants}}),
		with(consumerToken, apiRow{name: "consumer.challenge", object: consumerChallenge, want: owner}),
		with(consumerToken, apiRow{name: "consumer.samples", object: "$t-app?key=$t-key", want: owner}),
		with(consumerToken, apiRow{name: "consumer.test-tokens: without a test identity", object: "$t-app", body: `{"key":"$t-key"}`}),
		with(consumerToken, apiRow{name: "consumer.confirm", object: "$t-app", body: confirmBody, want: owner}),
		with(consumerToken, apiRow{name: "consumer.end-report", object: "$t-app", body: endReportBody, want: expect{"illegal_transition": asOwner}}), // it is not ephemeral
		with(consumerToken, apiRow{name: "consumer.show: consumer token", object: "$t-app", want: expect{allowed: asOwner | asRoleRemoved}}),
		with(enrolmentToken, apiRow{name: "auth.whoami: enrolment token", want: expect{unauthenticated: allTenants}}),
		// The owner comes last, because it uses up the token.
		{"consumer.enrol: without its token", othersProof, expect{"login_failed": othersProof}, f.enrolConsumer},
		{"consumer.enrol", asOwner, owner, f.enrolConsumer},
		{"login", allTenants, expect{allowed: asOwner, "login_failed": othersProof}, f.login},
		{"cert.renew", allTenants, expect{allowed: asOwner, denied: allTenants &^ asOwner}, f.renewLeaf},
		{"cert.renew: presented certificate", allUsers, expect{allowed: asOwner | asSigner}, f.renewPresentedLeaf},
		{"ssh.renew", allTenants, expect{allowed: asOwner, denied: allTenants &^ asOwner}, f.renewSSH(sshRenewalCase{})},
		{"ssh.renew: token without the key", allUsers, expect{denied: allUsers}, f.renewSSH(sshRenewalCase{tokenOnly: true})},
		{"ssh.renew: user certificate", asOwner, expect{"certificate_refused": asOwner}, f.renewSSH(sshRenewalCase{user: true})},
		{"ssh.renew: held certificate", asOwner, expect{"certificate_revoked": asOwner}, f.renewSSH(sshRenewalCase{held: true})},
		{"ssh.renew: old proof", asOwner, expect{denied: asOwner}, f.renewSSH(sshRenewalCase{age: lifecycle.Hour})},
		{"ssh.renew: time that the proof does not cover", asOwner, expect{denied: asOwner}, f.renewSSH(sshRenewalCase{edit: func(in *wire.RenewSSH) { in.At++ }})},
		{"ssh.renew: ttl beyond the profile", asOwner, expect{"certificate_refused": asOwner}, f.renewSSH(sshRenewalCase{edit: func(in *wire.RenewSSH) { in.TTL = 3000 * lifecycle.Day }})},
		{"key.resume: break glass without being listed", anyRole, nil, func(t *testing.T, c callerSet) response {
			defer f.requireApprovals(t)()
			return f.callAPI(t, f.credential(c), f.target(c), apiRow{name: "key.resume", object: "$t-suspended?break_glass=test", body: `{"comment":"test"}`})
		}},
		{"proposal.approve", allUsers, expect{allowed: asApprover}, f.approve},
	}
}

// renewPresentedLeaf gives every caller the certificate's key, which must not be enough.
func (f *tenantFixture) renewPresentedLeaf(t *testing.T, c callerSet) response {
	o, id, now := f.target(c), must(uuid.NewV7())(t).String(), f.n1.service.Now()
	csr := pemText("CERTIFICATE REQUEST", csrOf(t, pkitest.Key(t)))
	proof := must(ecdsa.SignASN1(rand.Reader, o.leafKey, sha256Of(issuing.RenewalStatement(o.leaf.Raw, id, now, []byte(csr)))))(t)
	in := wire.RenewCertificate{CSR: csr, At: wire.Time(now), Proof: proof, Certificate: pemText("CERTIFICATE", o.leaf.Raw), Profile: "server"}
	return f.post(t, f.credential(c), o.expand(t, "/v1/certificates/$serial/renew"), toJSON(t, in), wire.HeaderRequestID, id)
}

func (f *tenantFixture) enrolConsumer(t *testing.T, c callerSet) response {
	secret := cmp.Or(f.tenants[c].enrolmentToken, wire.EnrolPrefix+rand.Text())
	return f.post(t, credential{}, "/v1/consumers/"+f.target(c).name+"-app/enrol", toJSON(t, wire.Enrol{EnrolmentToken: secret}))
}

func (f *tenantFixture) login(t *testing.T, c callerSet) response {
	text := fromJSON[wire.Challenge](t, f.post(t, credential{}, "/v1/login/challenge", f.target(c).expand(t, `{"principal":"$t"}`))).Challenge
	return f.post(t, credential{}, "/v1/login", toJSON(t, wire.LoginRequest{Challenge: text, Signature: signSSHSIG(t, f.tenants[c].sshKey, wire.LoginNamespace, text)}))
}

func (f *tenantFixture) renewLeaf(t *testing.T, c callerSet) response {
	o, id, now := f.target(c), must(uuid.NewV7())(t).String(), f.n1.service.Now()
	csr := pemText("CERTIFICATE REQUEST", csrOf(t, pkitest.Key(t)))
	proof := must(ecdsa.SignASN1(rand.Reader, f.tenants[c].leafKey, sha256Of(issuing.RenewalStatement(o.leaf.Raw, id, now, []byte(csr)))))(t)
	return f.post(t, credential{}, o.expand(t, "/v1/certificates/$serial/renew"),
		toJSON(t, wire.RenewCertificate{CSR: csr, At: wire.Time(now), Proof: proof}), wire.HeaderRequestID, id)
}

// An sshRenewalCase is how a request differs from a host's valid renewal.
type sshRenewalCase struct {
	tokenOnly  bool // the caller sends its credential, and a proof by an unrelated key
	user, held bool // describe the certificate
	age        lifecycle.Milliseconds
	edit       func(*wire.RenewSSH)
}

// renewSSH certifies the owner's SSH key, and has the caller renew that certificate with its own key.
func (f *tenantFixture) renewSSH(tc sshRenewalCase) func(*testing.T, callerSet) response {
	return func(t *testing.T, c callerSet) response {
		o := f.tenants[asOwner]
		order := wire.SignSSH{PublicKey: authorizedKey(o.sshKey), Hosts: []string{o.name + ".test"}}
		if tc.user {
			order.Hosts, order.Logins = nil, []string{o.name}
		}
		old := fromJSON[wire.SSHCertificate](t, f.postAs(t, o, "/v1/keys/$t-ssh/ssh", toJSON(t, order)))
		if tc.held {
			fromJSON[wire.Operation](t, f.postAs(t, o, "/v1/certificates/"+old.Serial+"/revoke", `{"reason":"certificateHold"}`))
		}
		as, key := credential{}, newSSHKey(t)
		if tc.tokenOnly {
			as = f.credential(c)
		} else {
			key = f.tenants[c].sshKey
		}
		id, at := must(uuid.NewV7())(t).String(), f.n1.service.Now().Add(-tc.age)
		statement := issuing.SSHRenewalStatement(must(userinput.SSHCertificate("response", []byte(old.Certificate)))(t).Marshal(), id, at)
		in := wire.RenewSSH{At: wire.Time(at), Proof: ssh.Marshal(must(key.Sign(rand.Reader, statement))(t))}
		if tc.edit != nil {
			tc.edit(&in)
		}
		return f.post(t, as, wire.Path(wire.PathRenewSSH, old.Serial), toJSON(t, in), wire.HeaderRequestID, id)
	}
}

func (f *tenantFixture) approve(t *testing.T, c callerSet) response {
	o := f.target(c)
	text := f.callAPI(t, f.credential(asAdmin), o, apiRow{name: "proposal.statement", object: "$proposal"}).body
	body := toJSON(t, wire.Approve{Signature: signSSHSIG(t, f.tenants[c].sshKey, wire.ApprovalNamespace, text)})
	return f.callAPI(t, f.credential(c), o, apiRow{name: "proposal.approve", object: "$proposal", body: body})
}
