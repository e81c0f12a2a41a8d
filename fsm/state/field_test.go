package state_test

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A fieldClass says what keeps a faulty leader from widening access through a field.
type fieldClass struct {
	name      string
	exclusion string // the words of fsm/THREATS.md that admit what the leader can do
}

var (
	callerSigned = fieldClass{name: "signed by the caller"}
	nodeSigned   = fieldClass{name: "signed by a node"}
	serialBound  = fieldClass{name: "signed by a node, in the serial number"}
	derivedField = fieldClass{name: "derived"}
	onlyNarrows  = fieldClass{name: "only narrows"}

	signedPerson     = fieldClass{"signed by the caller, with an exclusion", "Omit or replace the person of a change"}
	chosenSecret     = fieldClass{"exclusion", "Choose the next gossip key or ACME secret"}
	discardedCommand = fieldClass{"exclusion", "discard your commands"}
	extendedLogin    = fieldClass{"exclusion", "Extend or revoke a Vault login"}
	falseDescription = fieldClass{"exclusion", "Show an approver a false description"}
	falseExpiry      = fieldClass{"exclusion", "Record a false expiry"}
	falseRecord      = fieldClass{"exclusion", "Add false records"}
	falseReport      = fieldClass{"exclusion", "falsely report"}
	fasterRotation   = fieldClass{"exclusion", "Speed up rotations"}
	forgedAccount    = fieldClass{"exclusion", "Create ACME accounts"}
	omittedCRLEntry  = fieldClass{"exclusion", "Omit entries of an imported CA's previous CRL"}
	omittedValue     = fieldClass{"exclusion", "some values that you omit"}
	shorterDrain     = fieldClass{"exclusion", "Shorten another node's drain"}
	unsignedToken    = fieldClass{"exclusion", "Create unsigned tokens"}
)

// fieldTable classifies the fields of the header, and of each entry for which hasUnsignedForm is true.
var fieldTable = []struct {
	of     any
	class  fieldClass
	fields string
}{
	// The header.
	{command.Header{}, callerSigned, "Actor RequestID Signatures"},
	{command.Header{}, signedPerson, "Person PersonSub"},
	{command.Header{}, derivedField, "Source"},
	{command.Header{}, onlyNarrows, "Reads"},
	{command.Header{}, fasterRotation, "At"},
	{command.Header{}, falseRecord, "Node RequestDigest"},
	{command.RowRef{}, onlyNarrows, "Table Key Rev"},

	// Apply refuses Init once the cluster exists.
	{command.Init{}, derivedField, "ClusterID Name Node Admin Settings Format Kit JoinTokens"},
	{command.AddJoinToken{}, derivedField, "ID MACKey PublicKey ExpiresAt Place"}, // otherwise signed by the caller
	{lifecycle.Place{}, derivedField, "Replaces Adopts Signer Vote"},
	{lifecycle.Kit{}, derivedField, "RecoveryKeySHA256 BackupRecipient EscrowKeySHA256 RootKeySHA256 EscrowKey"},
	{command.NodeRecord{}, derivedField, "ID Name Incarnation Addrs CACert MaxFormat Version Driver"},
	{lifecycle.Addrs{}, derivedField, "Node API Public Gossip"},
	{lifecycle.Settings{}, derivedField, "PublicURL CheckpointEvery MaxTokenTTL InsecureTrustAnchors BusinessReasonConfirm Lease RequestAge Approvals BreakGlass Webhooks PublicURLs ConsoleURL Backup Timing LeaderRegions RegionURLs AuditRetention CertificateRetention SignedChanges TLSIssuer TLSNames VaultMounts"},
	{lifecycle.ApprovalRule{}, derivedField, "Verb Needs Approvers"},
	{lifecycle.Webhook{}, derivedField, "Name URL Kinds CA Format Owners Notice"},
	{lifecycle.Backup{}, derivedField, "Every Keep Recipients"},

	// The cluster and its nodes.
	{command.AdvanceClock{}, nodeSigned, "Readings"},
	{command.ClockReading{}, nodeSigned, "Node At"},
	{command.RaiseFormat{}, derivedField, "Format"},
	{command.Migrate{}, derivedField, "Format"},
	{command.MarkCheckpoint{}, falseRecord, "Snapshot"},
	{command.RecordCheckpoint{}, nodeSigned, "MarkIndex LogSize Root Digest Voters"},
	{command.NoteDelivered{}, falseRecord, "Items"},
	{command.Delivered{}, falseRecord, "Webhook After Why Reminders Skipped"},
	{lifecycle.SkippedMessages{}, falseRecord, "Count At Kind Why"},
	{lifecycle.SentReminders{}, falseRecord, "Last"},
	{lifecycle.SentReminder{}, falseRecord, "Kind At Digest"},
	{command.SetNodeRoles{}, derivedField, "ID Voter Signer Vote Replaces"},
	{command.SetNodeStatus{}, onlyNarrows, "ID Lost Compromised"},
	{command.SetNodeStatus{}, shorterDrain, "Until"},
	{command.SetNodeStatus{}, derivedField, "Status"},
	{command.SetNodeStatus{}, falseRecord, "Reason"},
	{command.RotateGossipKey{}, chosenSecret, "Digest"},
	{command.RotateACMESecret{}, chosenSecret, "Digest"},
	{command.RotateACMESecret{}, onlyNarrows, "AtOnce"},
	{command.ReportSeal{}, onlyNarrows, "Node ID Key"},
	{command.ReportSeal{}, falseRecord, "Reason By SealedAt"},
	{command.ReportTally{}, falseRecord, "Node Seq Hash At Anew More Items"},
	{command.TallyItem{}, falseRecord, "Key Version KID Released Open LastAt"},
	{command.RecordFenced{}, falseReport, "Term Fences"},
	{command.FencedAt{}, falseReport, "Index Nodes"},
	{lifecycle.FencedNode{}, falseReport, "Node Outcome Boot At"},
	{command.RecordSettled{}, falseReport, "Indexes Term"},
	{command.ArchiveHistory{}, derivedField, "Of Serials LogEnd From Seal Imported"},
	{command.ReleaseArchive{}, nodeSigned, "ID Voters"},
	{lifecycle.ArchiveID{}, nodeSigned, "Kind Number"},
	{command.DeleteArchive{}, derivedField, "Number"},
	{command.DeleteArchive{}, falseRecord, "BackedUpBy"},

	// Keys.
	{command.PrepareVersion{}, derivedField, "Key Version Instances Sharing Alg Bits"},
	{command.PrepareVersion{}, falseRecord, "Comment"},
	{command.Intent{}, derivedField, "Node"},
	{command.Intent{}, omittedValue, "CKAID"},
	{command.Sharing{}, derivedField, "Sharing Provenance SPKI KID Chain Object ThroughHost ImportedKID KitEscrow"},
	{lifecycle.Sharing{}, derivedField, "Nodes EscrowKey"},
	{command.PlanInstances{}, derivedField, "Key Version Instances"},
	{command.PublishVersion{}, derivedField, "Key Version"},
	{command.ActivateVersion{}, derivedField, "Key Version Early"},
	{command.ActivateVersion{}, falseRecord, "Comment"},
	{command.AdmitInstance{}, derivedField, "Key Version Node"},
	{command.SuspendVersion{}, onlyNarrows, "Key Version"},
	{command.SuspendVersion{}, falseRecord, "Comment"},
	{command.DeactivateVersion{}, onlyNarrows, "Key Version"},
	{command.DeactivateVersion{}, falseRecord, "Comment"},
	{command.WithdrawVersion{}, derivedField, "Key Version"},
	{command.WithdrawVersion{}, falseRecord, "Comment"},
	{command.Revoke{}, onlyNarrows, "Key Versions Node Reason CompromisedSince Distrust KeepShared"},
	{command.Revoke{}, falseRecord, "Comment"},
	{command.ScheduleDestroy{}, derivedField, "Key Version DestroyAt"},
	{command.ScheduleDestroy{}, discardedCommand, "Cancel"},
	{command.ScheduleDestroy{}, falseRecord, "Comment"},
	{command.BeginErasure{}, derivedField, "Key Version VerifyOnly"},
	{command.ConfirmPurpose{}, falseRecord, "Key Reason ConfirmBy"},
	{command.DealKey{}, nodeSigned, "Key Version Dealer SPKI KID Envelopes Escrow"},
	{command.KeyEnvelope{}, nodeSigned, "Node Transfer Data"},
	{command.CloseTransfer{}, onlyNarrows, "TransferRef"},
	{command.CloseTransfer{}, falseRecord, "Reason"},
	{command.TransferRef{}, onlyNarrows, "Key Version Node ID"},
	{command.PauseRotation{}, discardedCommand, "Key"},
	{command.PauseRotation{}, falseRecord, "Reason"},
	{command.RollBack{}, discardedCommand, "Key Version"},
	{command.RollBack{}, falseRecord, "Comment"},
	{command.NoteWaiting{}, falseRecord, "Key Version For"},
	{command.RecordSignatures{}, falseRecord, "Node Groups"},
	{command.SignatureGroup{}, falseRecord, "Key Version KID Principal TokenID RequestID Items Admission Person"},
	{command.SignatureItem{}, falseRecord, "TBS Sig"},
	{command.RecordSamples{}, nodeSigned, "Node Samples"},
	{command.Sample{}, nodeSigned, "KID Signature"},

	// Principals and credentials.
	{command.AddPrincipal{}, onlyNarrows, "Principal Replace Compromised"},
	{command.PrincipalRecord{}, derivedField, "Name Kind"},
	{command.PrincipalRecord{}, onlyNarrows, "Grants SSHKeys Certs Identities SSOOnly"},
	{lifecycle.Grant{}, onlyNarrows, "Role Keys"},
	{lifecycle.Identity{}, derivedField, "IDP Claims Extended"},
	{lifecycle.Claim{}, derivedField, "Name Value Has"},
	{command.RevokePrincipal{}, onlyNarrows, "Name"},
	{command.AddToken{}, unsignedToken, "ID Principal Hash Label ExpiresAt"},
	{command.AddToken{}, callerSigned, "SigningKey"},
	{command.RevokeToken{}, onlyNarrows, "ID"},
	{command.CollectTokens{}, derivedField, "IDs"},
	{command.RevokeSources{}, onlyNarrows, "Sources"},
	{command.RenewVaultLogin{}, extendedLogin, "Login"},
	{command.RevokeVaultLogin{}, onlyNarrows, "Login"},
	{command.VaultLogin{}, extendedLogin, "Principal ID FirstExpiry"},
	{command.RecordLogin{}, falseRecord, "Node Person PersonSub"},
	{command.RemoveIDP{}, onlyNarrows, "Name"},
	{command.AddAccount{}, forgedAccount, "ID Principal Issuer SPKI Contact Unbound"},
	{command.ChangeAccount{}, forgedAccount, "ID SPKI Contact"},
	{command.RecordAuthorization{}, forgedAccount, "Account Result"},
	{lifecycle.Authorization{}, forgedAccount, "ID Name Status Challenge Problem Detail Until"},
	{lifecycle.Authorization{}, derivedField, "At"},

	// Proposals.
	{command.OpenProposal{}, callerSigned, "Plan"},
	{command.OpenProposal{}, falseDescription, "ID Reason ExpiresAt Part"},
	{command.Plan{}, callerSigned, "Kind Body"},
	{command.Approve{}, callerSigned, "Proposal Signature"},
	{command.RejectProposal{}, onlyNarrows, "Proposal"},
	{command.RejectProposal{}, falseRecord, "Comment"},
	{command.WithdrawProposal{}, onlyNarrows, "Proposal"},
	{command.WithdrawProposal{}, falseRecord, "Comment"},
	{command.ExecuteProposal{}, derivedField, "Proposal Plan"},
	{command.ExpireProposals{}, derivedField, "IDs"},
	{command.BreakGlass{}, callerSigned, "Plan Reason"},

	// Consumers.
	{command.EnrolConsumer{}, derivedField, "Consumer Spent"},
	{command.EnrolConsumer{}, unsignedToken, "TokenID TokenHash Label ExpiresAt"},
	{command.EnrolConsumer{}, callerSigned, "ProbeKey"}, // it has no effect before UpdateConsumer.AcceptEnrolment
	{command.RecordConfirmations{}, falseReport, "Sets Items"},
	{command.LoadedSet{}, falseReport, "Key Digest KIDs"},
	{command.ConfirmationItem{}, falseReport, "Consumer Instance Set Proven Weak AlgorithmOf Report"},
	{lifecycle.VerifierReport{}, falseReport, "Files Lists RejectedCAs Probe CoversSiblings Endpoints"},
	{lifecycle.ProbedEndpoint{}, falseReport, "Target Result Valid AcceptsForgery HasControl AddedIndex RemovedIndex WasAlone Untestable Resumption"},
	{lifecycle.LoadedList{}, falseReport, "KID Number Index"},
	{lifecycle.ProbeResult{}, falseReport, "Inconclusive Accepted Rejected RefusedKeys Withdrawn HasRejected"},
	{lifecycle.ProbedSample{}, falseReport, "KID Index NotAfter Serial At Test CoversBefore MissingSince"},
	{command.LapseConfirmations{}, fasterRotation, "Items"},
	{command.LapseConfirmations{}, falseReport, "Stopped"},
	{command.ConfirmationName{}, fasterRotation, "Consumer Key Instance"},

	// Recovery. TestRandomWithdrawalsWidenNothing in authority/issuing varies the fields of Withdrawal.
	{command.BeginEpoch{}, callerSigned, "Epoch Incarnation Gone Held Statement SPKI Signature Base Node Replaces HoldsAll Skipped"},
	{command.RecordLostVersions{}, onlyNarrows, "Versions Compromised DropJoinTokens"},
	{command.RecordLostVersions{}, derivedField, "At"},
	{command.RecordLostVersions{}, falseRecord, "CRLs Sequence"},
	{lifecycle.LostVersion{}, onlyNarrows, "Key Version"},
	{command.LostCRL{}, falseRecord, "KID Number Imported"},
	{command.ReapplyWithdrawals{}, onlyNarrows, "Records"},
	{lifecycle.Withdrawal{}, onlyNarrows, "Kind At Key Version Node Name Certificate PublicKeys CreatedAt Reason RevokedAt InvalidityAt Distrust Remaining Partial Deactivated CRL Source OfflineKeys"},
	{lifecycle.SourceDetail{}, onlyNarrows, "KeyHashes Issuer Rule"},
	{lifecycle.Withdrawal{}, falseRecord, "Epoch Index Entry By Comment CRLNumber"},
	{lifecycle.WithdrawnCertificate{}, onlyNarrows, "ID NotAfter KeyHash Requester Scope SSHKey SSHKeyID Person"},
	{lifecycle.WithdrawnCertificate{}, falseRecord, "CA"},
	{lifecycle.UntrackedID{}, onlyNarrows, "KID Serial"},
	{lifecycle.WithdrawnKey{}, onlyNarrows, "KID Hash ImportedKID"},
	{lifecycle.Remaining{}, onlyNarrows, "Grants SSHKeys Certs Identities Provider Profile Policy Issuer SSOOnly"},
	{lifecycle.Remaining{}, derivedField, "Approvals SignedChanges Alg Bits"},
	{lifecycle.IDP{}, onlyNarrows, "Keys"},
	{lifecycle.IDP{}, derivedField, "Rev Name Issuer Audience Source CA Created KeysAt Narrowed SSO"},
	{lifecycle.IDPKey{}, derivedField, "KID Alg SPKI"},
	{lifecycle.Origin{}, derivedField, "At By RequestID Index Approvals"},
	{lifecycle.Consent{}, derivedField, "By At"},
	{lifecycle.SSO{}, derivedField, "Scopes PersonClaim ClientSecret"},
	{lifecycle.ProfileTerms{}, onlyNarrows, "Usage ExtendedUsage Keys DefaultValidity MaxValidity Backdate Names NamesOptional Store Subject URIs UPNs Policies Extensions CA CriticalOptions MaxKeyLifetime"},
	{lifecycle.ProfileTerms{}, derivedField, "CommonName NoRevocation OCSPNoCheck"},
	{lifecycle.NameRule{}, onlyNarrows, "Requester DNS IPs URIs Emails Logins Subject UPNs Policies Extensions Variables"},
	{lifecycle.Extension{}, derivedField, "OID Critical DER Text"},
	{lifecycle.SubordinateCA{}, onlyNarrows, "PathLen Names Requesters"},
	{lifecycle.NameConstraints{}, onlyNarrows, "PermittedDNS ExcludedDNS PermittedIPs ExcludedIPs PermittedEmails ExcludedEmails PermittedURIs ExcludedURIs"},
	{lifecycle.CriticalOptions{}, onlyNarrows, "SourceAddress VerifyRequired"},
	{lifecycle.CriticalOptions{}, derivedField, "ForceCommand"},
	{lifecycle.Policy{}, onlyNarrows, "MaxTTL Inputs Types Audiences Strict AllowedCallers AfterRecovery Hashes"},
	{lifecycle.Policy{}, derivedField, "RotateEvery MaxAge Lead VerifyWindow JWKSMaxAge DestroyWait MinReady Publish Issuer VerifyOneIn Approvals ConfirmActivate ConfirmWithdraw DestroyRetired Require EraseSuperseded"},
	{lifecycle.IssuerTerms{}, onlyNarrows, "PathLen Names ACME ACMEChallenges StrictIssuance ExtendedUsage"},
	{lifecycle.IssuerTerms{}, derivedField, "CommonName Organization Subject CAValidity CRLEvery CRLValid OCSPValid ShardCRL ACMETerms"},
	{lifecycle.ACMEChallenges{}, derivedField, "Types Networks Principal"},

	// Certificates. A renewal verifies the CA's signature, and takes the names from the certificate.
	{command.IssueIntents{}, falseRecord, "Node"},
	{command.IssueIntents{}, nodeSigned, "Items"},
	{command.IssueItem{}, serialBound, "Requester Profile TokenID Source Person Admission Replaces ByCertificate Salt"},
	{command.IssueItem{}, nodeSigned, "Serial KID TBSHash SPKIHash NotBefore Logins Hosts"},
	{command.IssueItem{}, falseExpiry, "NotAfter"},
	{command.IssueItem{}, derivedField, "Issuer Version Instance Test"},
	{command.IssueItem{}, onlyNarrows, "DeadlineAt"},
	{command.IssueItem{}, falseRecord, "ProfileHash Subject DNS IPs URIs Emails DN UPNs CA RequestID RequestDigest LimitsIndex"},
	{lifecycle.Admission{}, serialBound, "Index IDP ExpiresAt PersonSub"},
	{command.RecordIssued{}, derivedField, "Node"},
	{command.RecordIssued{}, nodeSigned, "Items"},
	{command.IssuedItem{}, nodeSigned, "Serial DER"},
	{command.IssueCertificates{}, falseRecord, "Node"},
	{command.IssueCertificates{}, nodeSigned, "Items"},
	{command.SignedItem{}, nodeSigned, "IssueItem DER"},
	{command.GatherIssuance{}, nodeSigned, "Records Announcements Unannounced"},
	{command.ReserveUnstored{}, falseRecord, "Node KID Until"},
	{command.ImportCRL{}, omittedCRLEntry, "Issuer CRL Offset Entries"},
	{lifecycle.ImportedCRL{}, omittedCRLEntry, "SHA256 Number ThisUpdate Entries"},
	{lifecycle.CRLEntry{}, omittedCRLEntry, "Serial At Reason InvalidityAt"},
	{command.ImportCertificates{}, derivedField, "Issuer CRLSHA256 Certificates"},
	{command.RevokeCertificates{}, onlyNarrows, "Items Untracked Keys"},
	{command.RevokeItem{}, onlyNarrows, "Serial Reason InvalidityAt Scope Series"},
	{command.RevokeItem{}, falseRecord, "Comment"},
	{command.UntrackedItem{}, onlyNarrows, "ID Reason At InvalidityAt NotAfter SPKIHash Scope Requester SSHKey SSHKeyID Series Person"},
	{command.UntrackedItem{}, falseRecord, "Comment"},
	{command.GatherRevocations{}, onlyNarrows, "Requests"},
	{command.RevocationRequest{}, onlyNarrows, "Reads Item"},
	{command.RevocationRequest{}, falseRecord, "Actor RequestID RequestDigest"},
	{command.RevokeUnrecorded{}, onlyNarrows, "Node Items"},
	{command.RevokeUnrecorded{}, falseRecord, "Lost"},
	{command.UnrecordedItem{}, onlyNarrows, "Serial KID"},
	{command.UnrecordedItem{}, falseRecord, "Digest At Requester RequestID"},
	{command.UnrecordedItem{}, falseExpiry, "NotAfter"},
	{command.AbandonIntents{}, derivedField, "Serials"},
	{command.OfferTestCertificates{}, falseRecord, "Serials"},
	{command.RevokeTestCertificates{}, onlyNarrows, "Serials Suspended"},
	{command.PruneRevoked{}, derivedField, "Serials"},
	{command.WarnExpiring{}, falseRecord, "From To Serials Imported"},
	{lifecycle.CertMark{}, falseRecord, "NotAfter Serial"},
	{command.AllocateCRL{}, derivedField, "Number"},
	{command.AllocateCRL{}, falseRecord, "Node KID Shard TBSHash ThisUpdate NextUpdate Entries AtIndex"},
}

// hasUnsignedForm is false if every entry of a kind needs a statement of the whole body. A node signs
// the body's hash, and TestStatementCoversEveryField checks what a caller signs.
func hasUnsignedForm(body command.Body) bool {
	d := state.DeclarationOf(body.Kind())
	return d.ByContent || slices.ContainsFunc(d.Classes, func(c state.Class) bool {
		if c == state.ClassCaller {
			return !hasStatement(body)
		}
		return c != state.ClassNode
	})
}

// collectFields adds the fields of every struct that typ contains.
func collectFields(typ reflect.Type, fields map[string]bool) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		collectFields(typ.Elem(), fields)
	case reflect.Struct:
		for f := range typ.Fields() {
			if name := typ.String() + "." + f.Name; !fields[name] {
				fields[name] = true
				collectFields(f.Type, fields)
			}
		}
	}
}

func TestEveryFieldIsClassified(t *testing.T) {
	unclassified := map[string]bool{}
	collectFields(reflect.TypeFor[command.Header](), unclassified)
	for _, body := range everyCommand() {
		if hasUnsignedForm(body) {
			collectFields(reflect.TypeOf(body), unclassified)
		}
	}
	for _, row := range fieldTable {
		for field := range strings.FieldsSeq(row.fields) {
			name := fmt.Sprintf("%T.%s", row.of, field)
			if !unclassified[name] {
				t.Errorf("fieldTable lists %s twice, or no unsigned entry has it", name)
			}
			delete(unclassified, name)
		}
	}
	for name := range unclassified {
		t.Errorf("a faulty leader can choose %s: make sure that it widens nothing, and add it to fieldTable", name)
	}
}

func TestExclusionsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../THREATS.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(string(page)), " ")
	for _, row := range fieldTable {
		if !strings.Contains(text, row.class.exclusion) {
			t.Errorf("%T: THREATS.md does not contain %q", row.of, row.class.exclusion)
		}
	}
}

// fieldsIn returns the fields of T that have one of the classes.
func fieldsIn[T any](classes ...fieldClass) (fields []string) {
	for _, row := range fieldTable {
		if _, ok := row.of.(T); ok && slices.Contains(classes, row.class) {
			fields = append(fields, strings.Fields(row.fields)...)
		}
	}
	return fields
}

const subOfCarol lifecycle.PersonSub = "github/sub/1"

func TestSignedHeaderFieldsCannotBeAltered(t *testing.T) {
	f := requiringSignatures(t)
	f.signed(ssoProvider())
	f.signed(job(t, "bot"))
	body := f.tokenFor("bot", "token-service", "")
	sign := func() *command.Command {
		cmd := f.signedBy("ops", body)
		cmd.Header.Person, cmd.Header.PersonSub = personCarol, subOfCarol
		ledgertest.Sign(t, f.l.View(), cmd, ledgertest.PrincipalKey("ops"))
		return cmd
	}
	other := f.signedBy(ledgertest.Admin, body).Header
	other.Person, other.PersonSub = personErin, "github/sub/2"
	for _, field := range fieldsIn[command.Header](callerSigned, signedPerson) {
		cmd := sign()
		reflect.ValueOf(&cmd.Header).Elem().FieldByName(field).Set(reflect.ValueOf(other).FieldByName(field))
		if o := f.propose(cmd); o.Code != state.SignatureRequired {
			t.Errorf("another %s: got %+v, want a rejection", field, o)
		}
	}
	cmd := sign()
	cmd.Header.Person, cmd.Header.PersonSub = "", ""
	if o := f.propose(cmd); o.Code != state.SignatureRequired {
		t.Errorf("without the person: got %+v, want a rejection", o)
	}

	cmd = sign()
	cmd.Header.Source = "token:false"
	if o := f.propose(cmd); !o.OK() {
		t.Fatal(o.Err())
	}
	if got := f.l.View().Token("token-service").Source; got.Kind() != lifecycle.FromClientCert {
		t.Errorf("source = %s, want the key that signed", got)
	}
}

func TestSerialBindsItsFields(t *testing.T) {
	it := command.IssueItem{Salt: []byte("salt"), Requester: "web-01", Profile: "server", TokenID: "token", Source: "cert:01", Person: personCarol,
		Admission: lifecycle.Admission{Index: 1, IDP: "github", ExpiresAt: 2, PersonSub: subOfCarol}, Replaces: &lifecycle.Serial{1}, ByCertificate: true}
	const at = 1767355200000
	serial := it.BoundSerial(at)
	if want := "01019b7e943200c796cdeb0e5907cd907aa46455"; serial.String() != want {
		t.Errorf("serial = %s, want %s: replaying the log depends on it", serial, want)
	}
	for _, field := range slices.Concat(fieldsIn[command.IssueItem](serialBound), fieldsIn[lifecycle.Admission](serialBound)) {
		altered := it
		value := reflect.ValueOf(&altered).Elem().FieldByName(field)
		if !value.IsValid() {
			value = reflect.ValueOf(&altered.Admission).Elem().FieldByName(field)
		}
		value.SetZero()
		if altered.BoundSerial(at) == serial {
			t.Errorf("the serial number does not bind %s", field)
		}
	}
}

const fieldIntro = `
## Fields

A faulty leader chooses every field that no signature covers. This table classifies the fields of the
header, and of each entry that can lack a signature over its whole body. In an entry without a
caller's signature, the header's actor, request ID, source and person are only the leader's claims.

- **Signed by a node** means its identity key, or the CA key that it holds. A CA's signature is
  verified at renewal, and not when the certificate is recorded.
- **Derived** means that nodes take the value from their state, or reject one that the state does not call for.
- **Only narrows** means that no value grants anything without a signature.
- **Exclusion** quotes the limit in the [threat model](THREATS.md#what-the-attacker-can-still-do). It also applies to nested fields.

| Type | Fields | Class |
|---|---|---|
`

func fieldReference() string {
	var page strings.Builder
	page.WriteString(fieldIntro)
	for _, row := range fieldTable {
		class := row.class.name
		if row.class.exclusion != "" {
			class += fmt.Sprintf(": %q", row.class.exclusion)
		}
		fmt.Fprintf(&page, "| `%T` | `%s` | %s |\n", row.of, strings.ReplaceAll(row.fields, " ", "`, `"), class)
	}
	return page.String()
}
