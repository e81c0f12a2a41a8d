package ceremonycmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
)

const (
	minCRLValidity = 24 * time.Hour
	maxCRLValidity = 5 * 366 * 24 * time.Hour
)

func newCmdRun() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "run",
		Args:    "REQUEST",
		Summary: "review a request and sign it with the kit, offline",
		Description: `
			The command lists what it will sign and which nodes will receive which keys, and asks
			for confirmation. It does not contact the cluster.

			A compromised node can falsify a request, so read the list. Compare the ID of each node
			that is marked NEW with the output of 'chancery keystore check --id' on that node.

			It omits invalid certificates and copies, writes the response with the other items, and
			then exits with 1.

			The command records the ceremony in the kit. Afterwards, replace every copy of the kit.`,
		Examples: []string{"chancery ceremony run request --kit kit --out response"},
		Flags: []cmdutil.Flag{
			custody.KitFlag().Required(),
			custody.KitPasswordFlag(),
			custody.CustodianFlag(),
			cmdutil.OutputFile("out", "write the response to `FILE`").Required(),
			cmdutil.Duration("crl-valid", "make the root's CRL valid for `DURATION`", kit.DefaultCRLValidity),
			cmdutil.Duration("extend-root", "re-sign the root with the same key, valid for `DURATION` from now", 0),
			cmdutil.StringSlice("revoke", "revoke the CA with the key ID `KID`, although the request does not ask for it"),
			cmdutil.StringSlice("skip", "do not sign or copy the issuer or key `NAME`; its revocations still apply"),
			cmdutil.StringSlice("move", "sign the issuer `NAME` although another root has certified it, when you replace a kit"),
			cmdutil.Bool("new-cluster", "move the kit to the request's cluster, because the kit's cluster is gone"),
			cmdutil.YesFlag(),
		},
		Sentence: "Wrote the ceremony response to {name}",
		Run:      runRun,
	}
}

// runResult is the output of ceremony run.
type runResult struct {
	*kit.Plan
	Request     kit.Fingerprint `json:"request_fingerprint"`
	File        string          `json:"file"`
	Fingerprint kit.Fingerprint `json:"fingerprint"`
}

func runRun(s *cmdutil.Session) (err error) {
	s.NoTimeout()
	o := kit.RunOptions{Now: time.Now(), CRLValidity: s.Duration("crl-valid"), ExtendRoot: s.Duration("extend-root"),
		Revoke: s.StringSlice("revoke"), Skip: s.StringSlice("skip"), Move: s.StringSlice("move"), NewCluster: s.Bool("new-cluster")}
	if o.CRLValidity < minCRLValidity || o.CRLValidity > maxCRLValidity {
		return cmdutil.Usagef("--crl-valid must be between one day and five years")
	}
	if s.IsSet("extend-root") && o.ExtendRoot <= 0 {
		return cmdutil.Usagef("--extend-root must be positive")
	}
	result, request := runResult{File: s.String("out")}, new(kit.Request)
	if err := checkOutput(s, result.File); err != nil {
		return err
	}
	if result.Request, err = custody.ReadDocument(s, s.Arg(0), request); err != nil {
		return err
	}
	path, lock, err := lockKit(s.String("kit"))
	if err != nil {
		return err
	}
	defer lock.Close() // it is empty
	k, key, err := custody.OpenKit(s)
	if err != nil {
		return err
	}
	if result.Plan, err = k.Plan(request, o); err != nil {
		return err
	}
	// Not Notef, which -o json would hide while the command still asks.
	if s.Format != output.FormatJSON && s.Format != output.FormatYAML || !s.Bool("yes") {
		if err := output.WriteColumns(s.ErrOut, describePlan(result.Plan, result.Request), 2, ": "); err != nil {
			return err
		}
	}
	if err := s.Confirm("This will sign and copy everything above", result.Cluster); err != nil {
		return err
	}
	response, err := result.Execute(s.Ctx, promptPIN(s))
	if err != nil {
		return err
	}
	if err := saveKit(path, k, key, nil); err != nil {
		return fmt.Errorf("%w; no response was written, and you can run the command again", err)
	}
	if result.Fingerprint, err = writeDocument(result.File, response); err != nil {
		return fmt.Errorf("%w; the kit is intact, and you can run the command again", err)
	}
	v := output.View{Value: result, Names: []string{result.File}}
	v.AddField("response", result.File)
	v.AddField("fingerprint", string(result.Fingerprint))
	v.AddField("kit", s.String("kit")+" has changed: replace its other copies")
	deliver := "chancery ceremony deliver " + shell.Quote(result.File)
	v.AddField("next", deliver)
	v.Summary = s.Summary(result.File)
	v.Summary.AddField("Fingerprint", string(result.Fingerprint))
	v.Summary.Warn("The kit has changed: replace the other copies of " + s.String("kit") + ".")
	v.Summary.Next = output.Step{Label: "On your workstation", Command: deliver}
	if len(result.Rejected) > 0 {
		v.Summary.Status = output.Warning
	}
	if err := s.Print(v); err != nil || len(result.Rejected) == 0 {
		return err
	}
	return &cmdutil.Error{Cause: errors.New(result.Rejected[0]), ErrorInfo: cmdutil.ErrorInfo{
		Message: "the response is incomplete: " + strings.Join(result.Rejected, "; "), Hint: "deliver its other items with " + deliver}}
}

// lockKit keeps a ceremony or a rekey from undoing a concurrent one, if it is called before the kit
// is read. It returns the kit's path without symbolic links, which saveKit would replace.
func lockKit(name string) (path string, lock io.Closer, err error) {
	if path, err = filepath.EvalSymlinks(name); err != nil {
		return "", nil, fmt.Errorf("open the kit: %w", err)
	}
	lock, err = osfile.Lock(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock"))
	if errors.Is(err, osfile.ErrLocked) {
		err = fmt.Errorf("%s is locked: %w", name, err)
	} else if err != nil {
		err = fmt.Errorf("the ceremony must update the kit, so copy it to a writable directory: %w", err)
	}
	return path, lock, err
}

// saveKit replaces a kit atomically, so that a crash or a full disk leaves the previous one. check
// may be nil, or inspects the new file before it replaces the kit.
func saveKit(path string, k *kit.Kit, key kit.Key, check func(*os.File) error) error {
	data, err := k.Encrypt(key)
	if err == nil {
		err = osfile.AtomicWriter{Perm: cmdutil.SecretMode, Sync: osfile.SyncIfSupported, Check: check}.WriteFile(path, data)
	}
	if err != nil {
		return fmt.Errorf("write the kit: %w", err)
	}
	return nil
}

// describePlan returns the lines that the operator confirms.
func describePlan(p *kit.Plan, request kit.Fingerprint) [][]string {
	var v output.View
	add := func(field, format string, args ...any) { v.AddField(field, fmt.Sprintf(format, args...)) }
	markNew := func(isNew bool) string {
		if isNew {
			return "  NEW"
		}
		return ""
	}
	add("request", "%s", request)
	add("cluster", "%s (%s)%s", p.Cluster, p.ClusterID, markNew(p.FirstUse))
	for _, n := range p.Nodes {
		add("node", "%s %s%s", n.Name, n.ID, markNew(n.New))
	}
	v.AddField("no longer members", strings.Join(p.FormerNodes, ", "))
	if !p.RootNotAfter.IsZero() {
		add("extend root", "%s, until %s", p.CRL.Root, p.RootNotAfter.Format(time.DateOnly))
	}
	for _, c := range p.Certificates {
		n := c.Names
		add("sign CA", "%s version %d, key %s, until %s", c.Issuer, c.Version, c.KID, c.NotAfter.Format(time.DateOnly))
		if c.New { // not marked NEW, which scripts search for to detect an unknown node or cluster
			add("  FIRST", "there is no earlier certificate to compare with: check every limit")
		}
		for _, change := range c.Changes {
			add("  CHANGED", "%q", change)
		}
		add("  subject", "%q, path length %d", c.Subject, c.PathLen)
		add("  permitted DNS", "%s", cmp.Or(quoteAll(n.PermittedDNS), "any"))
		v.AddField("  permitted IPs", quoteAll(n.PermittedIPs))
		v.AddField("  permitted emails", quoteAll(n.PermittedEmails))
		v.AddField("  permitted URIs", quoteAll(n.PermittedURIs))
		v.AddField("  excluded", quoteAll(slices.Concat(n.ExcludedDNS, n.ExcludedIPs, n.ExcludedEmails, n.ExcludedURIs)))
		v.AddField("  purposes", quoteAll(c.ExtendedUsage))
		v.AddField("  unlimited", strings.Join(c.Unlimited, ", "))
		v.AddField("  escrow key", describeEscrow(c.Review))
		if c.ExternalKey {
			v.AddField("  private key", "IMPORTED, so it also exists outside the cluster")
		}
		for _, url := range c.CRLURLs {
			v.AddField("  CRL at", url)
		}
	}
	for _, c := range p.Revocations {
		add("revoke CA", "%s %q, key %s, serial %s", c.Issuer, c.Subject, c.KID, c.Serial)
	}
	for _, c := range p.StillValid {
		add("still valid", "%s %q, key %s, until %s, serial %s", c.Issuer, c.Subject, c.KID, c.NotAfter.Format(time.DateOnly), c.Serial)
	}
	if l := p.CRL; l != nil {
		add("sign CRL", "number %d of %s, until %s (revoked certificates: %d)", l.Number, l.Root, l.NextUpdate.Format(time.DateOnly), l.Entries)
	}
	for _, line := range describeCopies(p.Copies) {
		v.AddField("copy key", line)
	}
	for _, w := range p.Warnings {
		v.AddField("warning", w)
	}
	for _, r := range p.Rejected {
		v.AddField("rejected", r)
	}
	return v.Rows
}

func describeEscrow(r kit.Review) string {
	switch {
	case r.OtherEscrowKey:
		return fmt.Sprintf("NOT this kit's (SHA-256 %.64q)", r.EscrowKeySHA256)
	case r.EscrowKeySHA256 == "":
		return "none"
	}
	return "this kit's"
}

// quoteAll keeps text from a request from imitating other lines of the plan.
func quoteAll(names []string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	return strings.Join(quoted, ", ")
}

// describeCopies returns one line for each run of copies of the same key.
func describeCopies(copies []kit.Copy) (lines []string) {
	for i, c := range copies {
		node := fmt.Sprintf("%s (%s)", c.Node, c.NodeID.Short())
		if i > 0 && copies[i-1].KID == c.KID {
			lines[len(lines)-1] += ", " + node
		} else {
			lines = append(lines, fmt.Sprintf("%s version %d, key %s, to %s", c.Key, c.Version, c.KID, node))
		}
	}
	return lines
}
