package root

// These tables hold the other names that run a command. Each is a released name: add one only if
// it has a single reading, and never change or remove one. The words in vocabulary.go are only
// suggested.

// commandsWithAliases lists the only commands whose command lines are rewritten. It must contain
// no command that revokes, removes or destroys: the user has to type those exactly.
var commandsWithAliases = []string{
	"acme bind", "acme list",
	"audit export", "audit list", "audit verify",
	"auth can-i", "auth renew", "auth whoami",
	"cert import", "cert issue", "cert list", "cert renew", "cert show", "cert sign", "cert status",
	"cluster show",
	"console",
	"consumer confirm", "consumer enrol", "consumer list", "consumer register", "consumer run", "consumer show",
	"context add", "context list", "context use",
	"crl fetch",
	"events",
	"export",
	"help roles",
	"idp add", "idp list", "idp show",
	"issuer affected", "issuer create", "issuer csr", "issuer import", "issuer list", "issuer set", "issuer show",
	"jwt sign", "jwt verify",
	"key create", "key export", "key history", "key import", "key list", "key policy get", "key policy set",
	"key rotate", "key show", "key status", "key versions", "key wait",
	"log dump", "log list", "log show", "log verify",
	"login",
	"node list", "node show", "node wait",
	"operations list", "operations show",
	"principal add", "principal grant", "principal list", "principal show",
	"profile check", "profile list", "profile set", "profile show",
	"proposal approve", "proposal list", "proposal show",
	"report certificates", "report dependents", "report inventory", "report renewals", "report revocations",
	"report rotation", "report signatures",
	"rotation list", "rotation show",
	"scan",
	"sign",
	"snapshot diff", "snapshot inspect", "snapshot save",
	"ssh renew", "ssh sign",
	"status",
	"token create", "token list",
	"verify",
	"version",
}

// removingFlags make one of those commands remove or revoke something, so they turn aliases off.
var removingFlags = []string{"again", "replace", "sso-only"}

// nounAliases maps a word to a group of commands. Singular and plural are interchangeable.
var nounAliases = []translation{
	{"ca", "issuer"},
	{"certificate", "cert"},
	{"user", "principal"},
	{"verifier", "consumer"},
	{"approval", "proposal"},
	{"member, peer", "node"},
}

// verbAliases maps a word to the command that it stands for in a group. No group has two of them.
var verbAliases = []translation{
	{"ls", "list"},
	{"show, get, describe, inspect, info, view, read", "show, get, inspect"},
	{"create, add, register, new, generate", "create, add, register"},
	{"enroll", "enrol"},
	{"update", "set"},
	{"switch", "use"},
	{"validate", "check"},
}

// commandAliases maps whole names to a command.
var commandAliases = []translation{
	{"whoami, auth status", "auth whoami"},
	{"can-i", "auth can-i"},
	{"auth login", "login"},
	{"health, cluster status, cluster health, ca health", "status"},
	{"ui, dashboard", "console"},
	{"roles, role list, roles list, list roles, get roles", "help roles"},
	{"events list, events ls, list events, get events", "events"},
	{"issue, cert create, cert new, cert request, ca issue", "cert issue"},
	{"ca sign, csr sign", "cert sign"},
	{"ca init", "issuer create"},
	{"crl get, crl download", "crl fetch"},
	{"ssh issue", "ssh sign"},
	{"keygen, key gen", "key create"},
	{"rotate", "key rotate"},
	{"public-key, pubkey, key public-key, key pubkey, key public", "key export"},
	{"sign-blob, key sign", "sign"},
	{"verify-blob, key verify", "verify"},
	{"jwt create, jwt issue", "jwt sign"},
	{"token issue", "token create"},
	{"approve", "proposal approve"},
	{"rotation status", "rotation show"},
	{"node status", "node show"},
	{"consumer status", "consumer show"},
	{"audit log", "audit list"},
	{"snapshot create", "snapshot save"},
	{"config use-context", "context use"},
	{"config get-contexts", "context list"},
}

// A flagAlias gives other names to a flag. It applies to a command that has no flag of the typed
// name, and exactly one of the flags in to.
type flagAlias struct {
	from    string
	to      string // "name=value" replaces a flag that takes no value
	command string // the only command to which it applies, or ""
	except  string // a command in which it would have two readings, or ""
}

var flagAliases = []flagAlias{
	{from: "format", to: "output"},
	{from: "json, ojson", to: "output=json"},
	{from: "yaml, oyaml", to: "output=yaml"},
	{from: "wide, owide", to: "output=wide"},
	{from: "csv", to: "output=csv"},
	{from: "debug", to: "verbose"},
	{from: "file, f, in, input", to: "in, file, csr, claims"},
	{from: "output-file, outfile", to: "out"},
	{from: "output-signature", to: "out", command: "sign"},
	{from: "signature", to: "sig"},
	{from: "keyout", to: "key-out"},
	{from: "key", to: "key-file"},
	{from: "algorithm, key-type", to: "alg"},
	{from: "common-name", to: "cn"},
	{from: "domain, hostname", to: "dns"},
	{from: "ttl", to: "validity", except: "issuer set"},
	{from: "validity, lifetime, duration, valid-for, expires-in, not-after", to: "ttl, validity"},
	{from: "expiring, expires-in, expires-within, expiring-within", to: "expires-before"},
	{from: "machine", to: "instance"},
	{from: "user, principal", to: "principal, login, requester"},
	{from: "description", to: "reason"},
	{from: "state, status", to: "state, status"},
	{from: "follow, watch, w", to: "follow, watch"},
	{from: "label", to: "selector"},
	{from: "expired", to: "status=expired", command: "cert list"},
	{from: "revoked", to: "status=revoked", command: "cert list"},
	{from: "public, pub, pubout, pem", to: "format=pem", command: "key export"},
	{from: "jwks", to: "format=jwks", command: "key export"},
	{from: "address, server, url", to: "addr", command: "context add"},
}

// argumentAliases maps a flag to the first argument that it supplies, if the command has no such
// flag. A flag named after the command's group supplies NAME too, as in "issuer show --issuer corp".
var argumentAliases = []translation{
	{"name", "NAME, KEY"},
	{"key", "KEY"},
	{"id", "ID, REQUEST_ID"},
	{"serial", "SERIAL"},
	{"user, principal", "PRINCIPAL"},
	{"file, f, in", "FILE, SOURCE"},
}

// longForms lets a command take more arguments than it declares. Each extra one is the value of
// the flag in its place. None of these flags writes a file, so a misplaced argument overwrites nothing.
var longForms = map[string]string{
	"issuer import":   "NAME --file",
	"jwt sign":        "KEY --claims",
	"jwt verify":      "--key TOKEN",
	"key import":      "NAME --file",
	"key policy set":  "NAME --policy",
	"principal grant": "NAME --role",
	"profile check":   "--file",
	"profile set":     "NAME --file",
	"sign":            "KEY --in",
	"verify":          "KEY --in --sig",
}
