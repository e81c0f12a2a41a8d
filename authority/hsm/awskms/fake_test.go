package awskms

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/mldsa/mldsacrypto"
	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	testRegion = "eu-west-1"
	arnPrefix  = "arn:aws:kms:" + testRegion + ":111122223333:key/"
	pageSize   = 3 // KMS may return fewer items than the limit
)

// fakeKMS implements the KMS operations that the driver uses, with the key states and errors of
// the AWS KMS Developer Guide. It has its own clock.
type fakeKMS struct {
	t   testing.TB
	url string
	dir string // the key directory of node n1

	mu       sync.Mutex
	clock    time.Time
	keys     map[string]*fakeKey // by ARN
	aliases  map[string]fakeAlias
	delay    time.Duration // until new keys, aliases and imports are visible
	faults   []fault
	requests map[string]int // by operation

	uniqueWrappingKeys bool
}

type fakeKey struct {
	arn, description, usage, origin, state string
	signer                                 crypto.Signer
	tags                                   []fakeTag
	created, visible, deletion             time.Time

	spec          string
	tokens        map[string]fakeToken
	material      []byte
	importVisible time.Time
}

type fakeAlias struct {
	arn     string
	visible time.Time
}

type fakeTag struct{ TagKey, TagValue string }

// fault makes requests fail.
type fault struct {
	operation, arn string // "" = all
	code           string
	applied        bool // the request takes effect before it fails
}

type fakeRequest struct {
	KeyID, TargetKeyID, AliasName, Marker                         string
	Description, KeySpec, KeyUsage, MessageType, SigningAlgorithm string
	Message                                                       []byte
	Tags                                                          []fakeTag
	DryRun                                                        bool
	PendingWindowInDays                                           int

	Origin, WrappingAlgorithm, WrappingKeySpec, ExpirationModel, ImportType string
	ImportToken, EncryptedKeyMaterial                                       []byte
	ValidTo                                                                 float64
}

type fakeResponse map[string]any

func failure(code string) fakeResponse {
	return fakeResponse{"__type": code, "message": "message of " + code}
}

func newFakeKMS(t testing.TB) *fakeKMS {
	f := &fakeKMS{t: t, dir: t.TempDir(), clock: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
		keys: map[string]*fakeKey{}, aliases: map[string]fakeAlias{}, requests: map[string]int{}}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

// change runs fn while no request is in progress.
func (f *fakeKMS) change(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

func (f *fakeKMS) now() (now time.Time) {
	f.change(func() { now = f.clock })
	return now
}

func (f *fakeKMS) advance(d time.Duration) { f.change(func() { f.clock = f.clock.Add(d) }) }

// fail replaces the active faults.
func (f *fakeKMS) fail(faults ...fault) { f.change(func() { f.faults = faults }) }

func (f *fakeKMS) count(operation string) (n int) {
	f.change(func() { n = f.requests[operation] })
	return n
}

func (f *fakeKMS) target(alias string) (arn string) {
	f.change(func() { arn = f.aliases[alias].arn })
	return arn
}

func (f *fakeKMS) setState(arn, state string) { f.change(func() { f.keys[arn].state = state }) }

func (f *fakeKMS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in fakeRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if auth := r.Header.Get("Authorization"); !strings.Contains(auth, "Credential="+testAccessKey+"/") || !strings.Contains(auth, "/"+testRegion+"/kms/") {
		f.t.Errorf("unexpected Authorization header %q", auth)
	}
	out := f.respond(strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "TrentService."), in)
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	switch out["__type"] {
	case nil:
	case "KMSInternalException":
		w.WriteHeader(http.StatusInternalServerError)
	default:
		w.WriteHeader(http.StatusBadRequest)
	}
	_ = json.NewEncoder(w).Encode(out) // the client may have canceled the request
}

func (f *fakeKMS) respond(operation string, in fakeRequest) fakeResponse {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests[operation]++
	k := f.resolve(in.KeyID + in.TargetKeyID)
	for _, fault := range f.faults {
		if (fault.operation == "" || fault.operation == operation) && (fault.arn == "" || k != nil && k.arn == fault.arn) {
			if fault.applied {
				f.apply(operation, in, k)
			}
			return failure(fault.code)
		}
	}
	return f.apply(operation, in, k)
}

// resolve returns the visible key for an alias name or ARN, or nil.
func (f *fakeKMS) resolve(name string) *fakeKey {
	if a, ok := f.aliases[name]; ok && !f.clock.Before(a.visible) {
		name = a.arn
	}
	if k := f.keys[name]; k != nil && !f.clock.Before(k.visible) {
		return k
	}
	return nil
}

func (f *fakeKMS) apply(operation string, in fakeRequest, k *fakeKey) fakeResponse {
	switch {
	case operation == "CreateKey":
		return f.createKey(in).metadata()
	case operation == "ListAliases":
		return f.page("Aliases", slices.Sorted(maps.Keys(f.aliases)), in.Marker, func(name string, k *fakeKey) fakeResponse {
			return fakeResponse{"AliasName": name, "TargetKeyId": keyID(k.arn)}
		})
	case operation == "ListKeys":
		return f.page("Keys", slices.Sorted(maps.Keys(f.keys)), in.Marker, func(_ string, k *fakeKey) fakeResponse {
			return fakeResponse{"KeyArn": k.arn, "KeyId": keyID(k.arn)}
		})
	case k == nil:
		return failure("NotFoundException")
	case operation == "DescribeKey" && f.clock.Before(k.importVisible):
		stale := *k
		stale.state = "PendingImport"
		return stale.metadata()
	case operation == "DescribeKey":
		return k.metadata()
	case k.state == "PendingDeletion":
		return failure("KMSInvalidStateException")
	case operation == "CreateAlias":
		if _, exists := f.aliases[in.AliasName]; exists {
			return failure("AlreadyExistsException")
		}
		f.aliases[in.AliasName] = fakeAlias{k.arn, f.clock.Add(f.delay)}
		return fakeResponse{}
	case operation == "ScheduleKeyDeletion":
		k.state, k.deletion = "PendingDeletion", f.clock.AddDate(0, 0, in.PendingWindowInDays)
		return fakeResponse{"KeyId": k.arn, "DeletionDate": k.deletion.Unix()}
	case operation == "GetParametersForImport":
		return f.getParametersForImport(in, k)
	case operation == "ImportKeyMaterial":
		return f.importKeyMaterial(in, k)
	case k.state == "PendingImport" || f.clock.Before(k.importVisible):
		return failure("KMSInvalidStateException")
	case k.state == "Disabled":
		return failure("DisabledException")
	case operation == "GetPublicKey":
		return fakeResponse{"PublicKey": f.spki(k)}
	case operation == "Sign":
		return f.sign(in, k)
	case operation == "GenerateMac" && k.usage == "GENERATE_VERIFY_MAC":
		mac := hmac.New(sha256.New, []byte(k.arn))
		mac.Write(in.Message)
		return fakeResponse{"Mac": mac.Sum(nil)}
	}
	f.t.Errorf("unexpected request %s", operation)
	return failure("UnknownOperationException")
}

func (f *fakeKMS) page(field string, names []string, marker string, entry func(string, *fakeKey) fakeResponse) fakeResponse {
	entries := []fakeResponse{}
	for _, name := range names {
		if k := f.resolve(name); k != nil && name >= marker {
			if len(entries) == pageSize {
				return fakeResponse{field: entries, "Truncated": true, "NextMarker": name}
			}
			entries = append(entries, entry(name, k))
		}
	}
	return fakeResponse{field: entries}
}

func (f *fakeKMS) createKey(in fakeRequest) *fakeKey {
	k := &fakeKey{arn: arnPrefix + uuid.NewString(), description: in.Description, usage: in.KeyUsage, tags: in.Tags,
		origin: "AWS_KMS", state: "Enabled", created: f.clock, visible: f.clock.Add(f.delay)}
	if in.Origin == "EXTERNAL" {
		k.origin, k.state = in.Origin, "PendingImport"
		k.spec, k.tokens = in.KeySpec, map[string]fakeToken{}
	} else if in.KeySpec != "HMAC_256" {
		algs := map[string]lifecycle.Algorithm{"ECC_NIST_P256": lifecycle.ES256, "ECC_NIST_P384": lifecycle.ES384,
			"ECC_NIST_EDWARDS25519": lifecycle.EdDSA, "RSA_2048": lifecycle.RS256,
			"ML_DSA_44": lifecycle.MLDSA44, "ML_DSA_65": lifecycle.MLDSA65, "ML_DSA_87": lifecycle.MLDSA87}
		var err error
		if k.signer, err = hsm.GenerateInMemory(algs[in.KeySpec], 2048); err != nil {
			f.t.Errorf("CreateKey %s: %v", in.KeySpec, err)
		}
	}
	f.keys[k.arn] = k
	return k
}

// createExternal creates a P-256 key as another tool would, and returns its reference.
func (f *fakeKMS) createExternal(edit func(*fakeKey)) (ref hsm.Ref) {
	f.change(func() {
		k := f.createKey(fakeRequest{KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY", Description: "release key"})
		delete(f.keys, k.arn)
		edit(k)
		f.keys[k.arn] = k
		ref = hsm.Ref{Locator: hsm.Locator(k.arn), SPKI: f.spki(k), Alg: lifecycle.ES256}
	})
	return ref
}

func (f *fakeKMS) spki(k *fakeKey) []byte {
	spki, err := hsm.MarshalSPKI(k.signer.Public())
	if err != nil {
		f.t.Error(err)
	}
	return spki
}

func (f *fakeKMS) sign(in fakeRequest, k *fakeKey) fakeResponse {
	options, known := map[string]crypto.SignerOpts{
		"DIGEST ECDSA_SHA_256":             crypto.SHA256,
		"DIGEST ECDSA_SHA_384":             crypto.SHA384,
		"DIGEST RSASSA_PKCS1_V1_5_SHA_256": crypto.SHA256,
		"DIGEST RSASSA_PKCS1_V1_5_SHA_384": crypto.SHA384,
		"DIGEST RSASSA_PKCS1_V1_5_SHA_512": crypto.SHA512,
		"DIGEST RSASSA_PSS_SHA_256":        &rsa.PSSOptions{Hash: crypto.SHA256, SaltLength: 32},
		"RAW ED25519_SHA_512":              crypto.Hash(0),
		"EXTERNAL_MU ML_DSA_SHAKE_256":     mldsacrypto.MLDSAMu,
	}[in.MessageType+" "+in.SigningAlgorithm]
	size := len(in.Message)
	valid := known && size > 0 && size <= 4096
	switch in.MessageType {
	case "DIGEST":
		valid = valid && size == options.HashFunc().Size()
	case "EXTERNAL_MU":
		valid = valid && size == 64
	}
	if !valid {
		return failure("ValidationException")
	}
	if in.DryRun {
		return failure("DryRunOperationException")
	}
	sig, err := k.signer.Sign(rand.Reader, in.Message, options)
	if err != nil {
		return failure("InvalidKeyUsageException")
	}
	return fakeResponse{"Signature": sig}
}

func (k *fakeKey) metadata() fakeResponse {
	m := fakeResponse{"Arn": k.arn, "KeyId": keyID(k.arn), "Description": k.description, "KeyUsage": k.usage,
		"Origin": k.origin, "KeyState": k.state, "CreationDate": k.created.Unix()}
	if k.state == "PendingDeletion" {
		m["DeletionDate"] = k.deletion.Unix()
	}
	return fakeResponse{"KeyMetadata": m}
}
