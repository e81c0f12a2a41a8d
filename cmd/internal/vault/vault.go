// Package vault serves the parts of Vault's HTTP API that clients use for PKI, SSH and transit signing.
//
// It only translates. Each request becomes requests to the handlers of the API or the public listener,
// with the caller's credential and address, so this package authorizes nothing and stores nothing.
// Package vaultlogin turns a login into its credential.
// It reads mounts, profiles and algorithms from the node's state to build those requests. Beyond
// that, it serves only CA certificates and the public keys of mounted SSH keys from the state.
package vault

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/vaultlogin"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// Config configures a Handler. All fields but Deprecated are required.
type Config struct {
	API    http.Handler
	Public http.Handler
	Ledger ledger.Ledger
	Logins *vaultlogin.Service
	Clock  func() time.Time
	Logger *slog.Logger

	Deprecated *deprecated.Log // receives the requests for SSH roles that have no profile
}

// A Handler serves the listener for Vault's clients.
type Handler struct {
	Config
	rsaSlots chan struct{} // limits concurrent RSA key generation
}

// New returns a Handler that generates RSA keys on at most half of the processors.
func New(c Config) *Handler {
	return &Handler{Config: c, rsaSlots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// A mountKind is the secrets engine that a mount imitates.
type mountKind string

const (
	unmounted    mountKind = ""
	pkiMount     mountKind = "pki"
	sshMount     mountKind = "ssh"
	transitMount mountKind = "transit"
)

// An access says what a route requires of a request. The zero value is the strictest.
type access int

const (
	needsToken access = iota
	needsTLS
	plainHTTP
)

type route struct {
	mount mountKind
	// pattern is the method and the path below the mount. The first * matches any non-empty text, which
	// becomes call.arg. GET includes HEAD and OPTIONS, and POST includes PUT.
	pattern string
	access  access
	handle  func(*call) error
}

// routes is searched in order.
var routes = []route{
	{unmounted, "GET sys/health", needsTLS, (*call).health},
	{unmounted, "GET sys/seal-status", needsTLS, (*call).sealStatus},
	{unmounted, "GET sys/leader", needsTLS, (*call).leader},
	{unmounted, "GET sys/internal/ui/mounts/*", needsTLS, (*call).mountInfo},
	{unmounted, "GET sys/mounts/*", needsToken, (*call).readMount},
	{unmounted, "POST auth/token/create", needsTLS, (*call).createToken},
	{unmounted, "GET auth/token/lookup-self", needsToken, (*call).lookupSelf},
	{unmounted, "POST auth/token/lookup-self", needsToken, (*call).lookupSelf},
	{unmounted, "POST auth/token/renew-self", needsToken, (*call).renewSelf},
	{unmounted, "POST auth/token/revoke-self", needsToken, (*call).revokeSelf},
	{unmounted, "POST auth/*/login", needsTLS, (*call).login},

	{pkiMount, "POST sign/*", needsToken, (*call).signCSR},
	{pkiMount, "POST issue/*", needsToken, (*call).issue},
	{pkiMount, "POST revoke", needsToken, (*call).revoke},
	{pkiMount, "GET ca", plainHTTP, (*call).caDER},
	{pkiMount, "GET ca/pem", plainHTTP, (*call).caPEM},
	{pkiMount, "GET ca_chain", needsTLS, (*call).chainPEM},
	{pkiMount, "GET cert/ca", needsTLS, (*call).caJSON},
	{pkiMount, "GET cert/ca_chain", needsTLS, (*call).chainJSON},
	{pkiMount, "GET cert/crl", needsTLS, (*call).crlAsCertificate},
	{pkiMount, "GET cert/*", needsToken, (*call).readCertificate},
	{pkiMount, "GET crl", plainHTTP, (*call).crlDER},
	{pkiMount, "GET crl/pem", plainHTTP, (*call).crlPEM},
	{pkiMount, "POST ocsp", plainHTTP, (*call).ocsp},
	{pkiMount, ocspByGET, plainHTTP, (*call).ocsp},
	{pkiMount, "POST issuer/default/sign/*", needsToken, (*call).signCSR},
	{pkiMount, "POST issuer/default/issue/*", needsToken, (*call).issue},
	{pkiMount, "GET issuer/default", needsTLS, (*call).issuerJSON},
	{pkiMount, "GET issuer/default/json", needsTLS, (*call).issuerJSON},
	{pkiMount, "GET issuer/default/der", plainHTTP, (*call).issuerDER},
	{pkiMount, "GET issuer/default/pem", plainHTTP, (*call).caPEM},
	{pkiMount, "GET issuer/default/crl", needsTLS, (*call).issuerCRLJSON},
	{pkiMount, "GET issuer/default/crl/der", plainHTTP, (*call).issuerCRLDER},
	{pkiMount, "GET issuer/default/crl/pem", plainHTTP, (*call).crlPEM},

	{sshMount, "POST sign/*", needsToken, (*call).signSSH},
	{sshMount, "GET public_key", needsTLS, (*call).sshPublicKey},
	{sshMount, "GET config/ca", needsTLS, (*call).sshConfig},

	{transitMount, "GET keys/*", needsToken, (*call).readKey},
	{transitMount, "POST sign/*", needsToken, (*call).sign},
	{transitMount, "POST verify/*", needsToken, (*call).verify},
}

// ocspByGET is the only route whose path may contain empty segments and encoded slashes, because it
// ends in base64.
const ocspByGET = "GET ocsp/*"

// Routes returns the mount kind and the pattern of each route, such as "pki POST sign/*".
func Routes() (names []string) {
	for _, rt := range routes {
		names = append(names, strings.TrimSpace(string(rt.mount)+" "+rt.pattern))
	}
	return names
}

// A call is one request. It belongs to one goroutine.
type call struct {
	*Handler
	w    http.ResponseWriter
	r    *http.Request
	view *state.View // of any age, and not filtered by the caller's permissions

	route  *route // nil if none matches
	target string // of the mount
	arg    string

	credential string
	principal  string            // that the login selected, if any
	isLogin    bool              // the credential had loginPrefix
	verified   *vaultlogin.Login // nil unless the caller sent an encrypted login
	fields     fields
	warnings   []string
	requestID  string
	// permission is what a caller needs to see an error that the API has not produced.
	permission wire.CanI
	reachedAPI bool
}

func (h *Handler) newCall(w http.ResponseWriter, r *http.Request) *call {
	c := &call{Handler: h, w: w, r: r, view: h.Ledger.View()}
	c.readToken()
	c.findRoute()
	return c
}

// Authenticates implements transport.ServerOptions.Authenticates.
func (h *Handler) Authenticates(r *http.Request) bool {
	c := h.newCall(nil, r)
	return r.TLS != nil && c.credential != "" && c.route != nil && c.route.access == needsToken
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := h.newCall(w, r)
	if c.route != nil {
		requesttime.From(r.Context()).SetRoute("vault " + c.route.pattern)
	}
	if err := c.run(); err != nil {
		c.fail(err)
	}
}

func (c *call) run() error {
	switch {
	case c.route == nil:
		return c.unsupportedPath()
	case c.r.TLS == nil && c.route.access != plainHTTP:
		return errNeedsTLS
	case c.route.access == needsToken && c.credential == "":
		return wire.Errorf(wire.Unauthenticated, "missing client token")
	case c.route.access == needsToken && vaultlogin.IsToken(c.credential):
		if err := c.verifyLogin(); err != nil {
			return err
		}
	}
	err := c.handle()
	if err != nil && c.route.access == needsToken && !c.reachedAPI {
		// The error may describe a key or profile. Also, the API must see every invalid credential, or
		// the connection would stay exempt from the anonymous queues.
		return cmp.Or(c.authorize(), err)
	}
	return err
}

// unsupportedPath returns the error for a path that has no route or mount.
func (c *call) unsupportedPath() error {
	if _, err := c.freshView(); err != nil { // the mount may be missing only from this node's state
		return err
	}
	// Terraform takes 404 for a deleted resource.
	return wire.Errorf(wire.MethodNotAllowed, "%.10s %.100q is unsupported or not mounted", c.r.Method, c.r.URL.Path).WithHint("see vault_mounts in chancery cluster show")
}

var errNeedsTLS = wire.Errorf(wire.NeedsTLS, "plain HTTP serves only intermediate CA certificates, CRLs and OCSP: use https")

func (c *call) handle() error {
	if err := transport.CheckHeader(c.r); err != nil {
		return err
	}
	if ttl := c.r.Header.Get("X-Vault-Wrap-TTL"); ttl != "" && ttl != "0" {
		return invalid("response wrapping is not supported")
	}
	return c.route.handle(c)
}

// findRoute sets route, target and arg.
func (c *call) findRoute() {
	path, ok := strings.CutPrefix(c.r.URL.Path, "/v1/")
	if !ok {
		return
	}
	kind := unmounted
	if !strings.HasPrefix(path, "sys/") && !strings.HasPrefix(path, "auth/") {
		if kind, path = c.findMount(path); kind == unmounted {
			return
		}
	}
	method := c.r.Method
	switch method {
	case http.MethodHead, http.MethodOptions:
		method = http.MethodGet
	case http.MethodPut:
		method = http.MethodPost
	}
	request := method + " " + path
	for i := range routes {
		rt := &routes[i]
		if rt.mount != kind {
			continue
		}
		if rt.pattern == ocspByGET {
			c.arg, ok = match(rt.pattern, request)
		} else {
			c.arg, ok = match(rt.pattern, strings.TrimSuffix(request, "/"))
			ok = ok && isCanonical(c.r)
		}
		if ok {
			c.route = rt
			return
		}
	}
}

func match(pattern, request string) (arg string, ok bool) {
	prefix, suffix, wildcard := strings.Cut(pattern, "*")
	if !wildcard {
		return "", pattern == request
	}
	arg, hasPrefix := strings.CutPrefix(request, prefix)
	arg, hasSuffix := strings.CutSuffix(arg, suffix)
	return arg, hasPrefix && hasSuffix && arg != ""
}

// isCanonical rejects paths that a proxy in front of the listener could take for another route.
func isCanonical(r *http.Request) bool {
	path := strings.TrimSuffix(r.URL.Path, "/") + "/"
	return !strings.Contains(path, "//") && !strings.Contains(path, "/./") && !strings.Contains(path, "/../") &&
		!strings.Contains(strings.ToLower(r.URL.RawPath), "%2f")
}

// findMount sets target from the longest mount above path in the request's namespace, and returns the
// rest of path.
func (c *call) findMount(path string) (kind mountKind, rest string) {
	if namespace := strings.Trim(c.r.Header.Get("X-Vault-Namespace"), "/"); namespace != "" && namespace != "root" {
		path = namespace + "/" + path
	}
	cluster := c.view.Cluster()
	if cluster == nil {
		return unmounted, ""
	}
	longest := 0
	for _, entry := range cluster.Settings.VaultMounts {
		mount, target := lifecycle.VaultMount(entry)
		if after, ok := strings.CutPrefix(path, mount); ok && strings.HasPrefix(after, "/") && len(mount) > longest {
			longest, c.target, rest = len(mount), target, after[1:]
		}
	}
	if strings.Contains(c.target, "*") {
		return transitMount, rest
	}
	switch k := c.view.Key(lifecycle.KeyID(c.target)); {
	case k == nil:
		return unmounted, ""
	case k.Purpose == lifecycle.ForCertificate:
		return pkiMount, rest
	case k.Purpose == lifecycle.ForSSH:
		return sshMount, rest
	}
	return transitMount, rest
}

// checkMountable repeats the check of the setting, because a key can be created after its mount.
func (c *call) checkMountable() error {
	if err := c.view.Key(lifecycle.KeyID(c.target)).CheckMountable(); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// freshView returns a state that is as fresh as the public listener requires.
func (c *call) freshView() (*state.View, error) {
	snap, err := c.Ledger.Read(c.r.Context(), ledger.Freshness{Level: ledger.Bounded})
	return snap.View, err
}

// publishedView is freshView for the mount's trust anchors.
func (c *call) publishedView() (*state.View, error) {
	v, err := c.freshView()
	if err != nil {
		return nil, err
	}
	return v, cmp.Or(c.checkMountable(), transport.CheckConfirmed(v, lifecycle.KeyID(c.target)))
}

func (c *call) now() lifecycle.Instant { return lifecycle.Instant(c.Clock().UnixMilli()) }

var toHyphens = strings.NewReplacer("_", "-", ".", "-")

// localName converts the name of a Vault role or key.
func localName(what, name string) (string, error) {
	name = toHyphens.Replace(strings.ToLower(name))
	if err := lifecycle.CheckName(what, name); err != nil {
		return "", invalid("%v", err)
	}
	return name, nil
}

func invalid(format string, args ...any) error { return wire.Errorf(wire.Invalid, format, args...) }

func hasCode(err error, code wire.Code) bool { return errors.Is(err, &wire.Error{Code: code}) }
