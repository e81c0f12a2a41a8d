// Package scancmd implements chancery scan.
package scancmd

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdScan returns the scan command.
func NewCmdScan() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "scan",
		Args:     "SOURCE...",
		Category: cmdutil.CategoryAudit,
		Summary:  "find leaked secrets and revoked keys in files and on servers",
		Description: `
			SOURCE is a file, a directory, - for stdin, tls://HOST:PORT, or the URL of a JWKS. The
			command lists the keys, certificates and tokens in it that belong to this cluster, with
			their status and owner. It changes nothing, and neither sends nor prints a secret.

			It opens gzip, zstd, zip and tar, and decodes base64 and URL encoding, up to 12 layers
			deep and up to 100 times a file's size plus 64 MiB. With --leaked, it also reads the
			objects of git repositories. It lists other archives, such as xz, as skipped.

			It omits what your roles do not let you read. Only an admin can identify every token.

			The exit code is 5 if something is revoked, withdrawn or on hold, or with --leaked, if a
			secret is still valid. In git's objects, only a valid secret gives 5.

			Otherwise, it is 1 if anything was skipped: it is unreadable or locked, a file of more
			than 64 MiB in a directory, or empty stdin, or with --leaked, a secret that you may not
			identify, or history that a clone lacks. Arguments and stdin have no size limit.

			With --all, it also lists the key pairs that the cluster does not manage, and compares
			them with the --trusted sources, which have the same forms as a SOURCE. A key is exposed
			if a SOURCE has its private key, and a trusted source has its public key or the CA of a
			valid certificate for it. With --leaked, that gives exit code 5. A key that is only
			private may still be trusted somewhere else. A trusted source that is unreadable or has
			no key gives 1, as does a private key of an unsupported type, such as OpenPGP or DSA.
			-o cyclonedx prints the key pairs as a cryptographic bill of materials.`,
		Examples: []string{
			"chancery scan --leaked . backup.tgz",
			"chancery scan /etc /opt/app tls://web.example.com:443",
			"chancery scan --all --offline /opt/app image.tar",
			"chancery scan --all --offline --leaked repo --trusted prod/authorized_keys",
		},
		ExtraFormats: []string{formatCycloneDX},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("leaked", "treat the sources as public: fail on valid secrets, and print the commands that revoke them"),
			cmdutil.Bool("strict", "exit with 1 if anything is skipped; --strict=false tolerates gaps in git's history, unreadable archives and empty stdin").
				DefaultText("true"),
			cmdutil.PasswordFile("password-file", "try the password in `FILE` on encrypted keys and PKCS#12 files"),
			cmdutil.Bool("all", "include the keys that the cluster does not manage"),
			cmdutil.StringSlice("trusted", "treat the keys in `SOURCE` as trusted by production; requires --all").ResemblesArguments(),
			cmdutil.Bool("offline", "scan without a cluster; requires --all"),
		},
		Run: run,
	}
}

type place struct {
	Path string `json:"path"`
	scan.Place
}

// An item is something of ours, at one place.
type item struct {
	place
	Kind        scan.Kind        `json:"kind"`
	Status      wire.MatchStatus `json:"status"`
	Owner       string           `json:"owner"`
	Description string           `json:"description"`
	ExpiresAt   wire.Time        `json:"expires_at,omitzero"`
	Next        []string         `json:"next"`
}

type skipped struct {
	place
	Reason  string `json:"reason"`
	Trusted bool   `json:"trusted,omitempty"` // it is in a trusted source

	tolerable bool // --strict=false lets the scan pass
}

type report struct {
	Items    []item    `json:"items"`
	Skipped  []skipped `json:"skipped"`
	Read     amount    `json:"read"`
	Warnings []string  `json:"warnings,omitempty"`

	NotSearched []string `json:"not_searched"`

	// With --all:
	Keys     []*keyPair `json:"keys,omitzero"`
	Compared *compared  `json:"compared,omitempty"`
}

// notSearched is what a scan can miss without listing it as skipped.
var notSearched = []string{
	"hex and other unsupported encodings",
	"DER or compressed data in the middle of a file",
	"encrypted files other than keys and keystores",
	"linked subdirectories",
}

// notFetched is added to notSearched if the scan has read git's objects. A clone's files do not show every gap:
// a bare clone of one branch, for example, has the same settings as one of a remote that has only that branch.
const notFetched = "git branches, tags and submodules that were not fetched"

// historyNeedsLeaked is added to notSearched if the scan has passed over git's objects. They are not listed as
// skipped, because nothing in them fails a scan without --leaked.
const historyNeedsLeaked = "git history, which is read only with --leaked"

// An amount counts sources as they are stored: an archive is one file, with its compressed size.
type amount struct {
	Files int   `json:"files"`
	Bytes int64 `json:"bytes"`
}

// softMemoryLimit prevents the heap from growing to twice its live size while a git pack's cache and a
// key derivation are both in memory.
const softMemoryLimit = 96 << 20

func run(s *cmdutil.Session) error {
	sources, trusted := s.Args().Slice(), s.StringSlice("trusted")
	for _, source := range slices.Concat(sources, trusted) {
		if _, err := parseURL(source); err != nil {
			return err
		}
	}
	if err := checkInventoryFlags(s, sources, trusted); err != nil {
		return err
	}
	if err := guard.Secrets(); err != nil {
		return err
	}
	r := &reader{session: s, matcher: newMatcher(s.Bool("leaked"), connectionFlags(s)), trustedPaths: realPaths(trusted)}
	memoryLimit := int64(softMemoryLimit)
	if s.Bool("all") {
		r.matcher.inventory = newInventory(time.Now())
		r.scanner.AllKeys = true
		memoryLimit += inventoryMemory
	}
	if name := s.String("password-file"); name == "-" && slices.Contains(slices.Concat(sources, trusted), "-") {
		return cmdutil.Usagef("stdin cannot be both a source and the --password-file")
	} else if name != "" {
		data, err := s.ReadFile(name, userinput.MaxCredentialFile)
		if err == nil {
			r.scanner.Password, err = userinput.Secret(name, data)
		}
		if err != nil {
			return err
		}
	}
	previousLimit := debug.SetMemoryLimit(-1)
	debug.SetMemoryLimit(min(previousLimit, memoryLimit))
	defer debug.SetMemoryLimit(previousLimit)
	s.NoTimeout()
	if err := r.matcher.connect(s); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(s.Ctx)
	defer cancel()
	r.progress = startProgress(ctx, s, slices.Concat(sources, trusted))
	err := r.readAll(sources, trusted)
	r.progress.Stop()
	if err != nil {
		return err
	}
	result := &r.matcher.report
	result.NotSearched = slices.Clone(notSearched)
	if r.readHistory {
		result.NotSearched = append(result.NotSearched, notFetched)
	}
	if r.leftHistory {
		result.NotSearched = append(result.NotSearched, historyNeedsLeaked)
	}
	if s.Bool("all") {
		r.matcher.reportInventory(trusted)
	}
	strict := s.Bool("strict") || !s.IsSet("strict")
	verdict := result.verdict(s.Bool("leaked"), s.Bool("stale"), strict)
	printResult, summary := result.print, result.summary(verdict == nil)
	if s.Bool("all") {
		summary = result.inventorySummary(verdict == nil, s.Bool("offline"))
		printResult = func(s *cmdutil.Session) error { return result.printInventory(s, summary) }
	}
	if err := printResult(s); err != nil {
		return err
	}
	s.Announce(summary)
	return verdict
}

// connect sets m.lookup. It fails before a long scan, and even if there will be nothing to look up.
func (m *matcher) connect(s *cmdutil.Session) error {
	m.offline = s.Bool("offline")
	if m.offline {
		m.lookup = func(wire.Lookup) (*wire.LookupResult, error) { return &wire.LookupResult{}, nil }
		return nil
	}
	var options []client.Option
	if !s.Bool("stale") {
		options = append(options, client.Consistency(wire.Linearizable))
	}
	m.lookup = func(q wire.Lookup) (*wire.LookupResult, error) {
		return cmdutil.Call(s, cmdutil.WithArg((*client.Client).Lookup, q), options...)
	}
	result, err := m.lookup(wire.Lookup{})
	if m.inventory != nil && errors.Is(err, cmdutil.ErrNoCluster) {
		return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "to list keys without a cluster, add --offline"}}
	} else if err != nil {
		return err
	}
	m.restricted = result.Restricted
	return nil
}

// summary has a check mark only if the scan passed without a gap.
func (r report) summary(passed bool) *output.Summary {
	found := "nothing that belongs"
	if n := len(r.Items); n > 0 {
		found = output.Count(n, "item") + output.Plural(n, " that belongs", " that belong")
	}
	sum := &output.Summary{Status: output.Warning, Sentence: fmt.Sprintf("Scanned %s (%s), and found %s to this cluster.",
		output.Count(r.Read.Files, "file"), output.Bytes(r.Read.Bytes), found)}
	if passed && len(r.Skipped) == 0 && len(r.Warnings) == 0 {
		sum.Status = output.Done
	}
	for _, skip := range r.Skipped {
		sum.Messages = append(sum.Messages, output.Message{Status: output.Warning, Text: skip.String()})
	}
	sum.Note("Not searched: " + strings.Join(r.NotSearched, "; ") + ".")
	return sum
}

func (s skipped) String() string {
	if s.Trusted {
		return fmt.Sprintf("skipped the trusted source %s: %s", s.place, s.Reason)
	}
	return fmt.Sprintf("skipped %s: %s", s.place, s.Reason)
}

func (r report) print(s *cmdutil.Session) error {
	isTable := s.Format == output.FormatTable || s.Format == output.FormatWide
	if len(r.Items) > 0 || !isTable { // an empty table would print "none", whatever was skipped
		if err := s.Print(r.view(s.Format)); err != nil {
			return err
		}
	}
	r.printReceipts(s)
	return nil
}

func (r report) printReceipts(s *cmdutil.Session) {
	for _, skip := range r.Skipped {
		s.Receiptf("%s", skip)
	}
	for _, warning := range r.Warnings {
		s.Notef("warning: %s", warning)
	}
	s.Receiptf("not searched: %s", strings.Join(r.NotSearched, "; "))
	s.Receiptf("files read: %d (%d bytes); matches: %d; skipped: %d", r.Read.Files, r.Read.Bytes, len(r.Items), len(r.Skipped))
}

// connectionFlags returns the flags without which a printed command might reach another cluster.
func connectionFlags(s *cmdutil.Session) (flags string) {
	for _, name := range []string{"context", "addr", "ca", "cert", "cert-key", "token-file", "sign-as"} {
		value := s.String(name)
		if name == "addr" {
			value = strings.Join(s.StringSlice(name), ",")
		}
		if s.IsSet(name) {
			flags += " --" + name + "=" + shell.Quote(value)
		}
	}
	return flags
}

func isValid(status wire.MatchStatus) bool {
	return status != wire.MatchExpired && !isDistrusted(status)
}

func isDistrusted(status wire.MatchStatus) bool {
	return status == wire.MatchRevoked || status == wire.MatchWithdrawn
}

func (r report) verdict(leaked, stale, strict bool) error {
	var secrets, distrusted, held int
	for _, it := range r.Items {
		if isDistrusted(it.Status) && !it.History {
			distrusted++
		} else if leaked && it.Kind.Secret() && isValid(it.Status) {
			secrets++
		} else if it.Status == wire.MatchOnHold && !it.History {
			held++
		}
	}
	switch exposed := r.count(statusExposed); {
	case leaked && exposed > 0 && secrets+distrusted > 0:
		return cmdutil.CheckFailedf("exposed keys: %d; leaked and still valid: %d; revoked or withdrawn: %d", exposed, secrets, distrusted)
	case leaked && exposed > 0:
		return cmdutil.CheckFailedf("exposed keys: %d", exposed)
	case secrets > 0:
		return cmdutil.CheckFailedf("leaked and still valid: %d; revoked or withdrawn: %d", secrets, distrusted)
	case held > 0:
		return cmdutil.CheckFailedf("revoked or withdrawn: %d; on hold: %d", distrusted, held)
	case distrusted > 0:
		return cmdutil.CheckFailedf("revoked or withdrawn: %d", distrusted)
	case stale:
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "incomplete", Exit: cmdutil.ExitUnavailable,
			Message: "the result is inconclusive, because the node may lack recent keys and revocations", Hint: "scan again without --stale"}}
	case slices.ContainsFunc(r.Skipped, func(s skipped) bool { return strict || !s.tolerable }):
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "incomplete", Message: fmt.Sprintf("the scan is incomplete: %d skipped", len(r.Skipped))}}
	}
	return nil
}

func (r report) view(format string) output.View {
	v := output.View{Value: r, Header: []string{"PATH", "LINE", "COMMIT", "FILE", "KIND", "STATUS", "OWNER", "DESCRIPTION", "EXPIRES", "NEXT"}}
	var text []string
	for _, it := range r.Items {
		v.AddRow(printable(it.Path), printable(it.Path), output.Number(uint64(it.Line)), output.OrDash(it.Commit), output.OrDash(printable(it.File)), string(it.Kind),
			string(it.Status), output.OrDash(it.Owner), it.Description, output.Time(it.ExpiresAt), strings.Join(it.Next, "; "))
		rows := [][]string{{"  kind", string(it.Kind)}, {"  matches", it.Description}, {"  status", string(it.Status)}, {"  owner", output.OrDash(it.Owner)}}
		if it.ExpiresAt != 0 {
			rows = append(rows, []string{"  expires", output.Time(it.ExpiresAt)})
		} else if it.Kind == scan.JWT {
			rows = append(rows, []string{"  expires", "never"})
		}
		for _, command := range it.Next {
			rows = append(rows, []string{"  next", command})
		}
		var b strings.Builder
		_ = output.WriteColumns(&b, rows, 2, ": ") // a Builder never fails
		text = append(text, it.String()+"\n"+b.String())
	}
	if format == output.FormatTable {
		v.Text = strings.Join(text, "\n")
	}
	return v
}

func (p place) String() string {
	s := printable(p.Path)
	if p.Line > 0 {
		s += ":" + strconv.Itoa(p.Line)
	}
	if p.File != "" {
		s += ", file " + printable(p.File)
	}
	if p.Commit != "" {
		s += ", commit " + p.Commit[:min(len(p.Commit), 12)]
	}
	return s
}

// printable quotes a name that could pass for a line of output, or could not be typed as shown.
func printable(name string) string {
	if strings.HasPrefix(name, " ") || strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(name)
	}
	return name
}
