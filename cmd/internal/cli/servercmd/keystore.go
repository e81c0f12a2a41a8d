//go:build !clientonly && !windows

package servercmd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/softkey"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NewCmdKeystore returns the keystore command group.
func NewCmdKeystore() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "keystore",
		Category: cmdutil.CategoryServer,
		Summary:  "set up and test this node's key store",
		Subcommands: []*cmdutil.Command{
			newCmdKeystoreCheck(),
			newCmdKeystoreCreateKeyFile(),
			newCmdKeystoreOrphans(),
			newCmdKeystoreServe(),
		},
	}
}

const createKeyFileSentence cmdutil.Sentence = "Created the key store's encryption key in {name}"

func newCmdKeystoreCreateKeyFile() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "create-key-file",
		Args:        "FILE",
		Summary:     "generate the encryption key for a software key store",
		Description: "Store FILE outside data_dir, and keep a copy on another machine.",
		Examples:    []string{"chancery keystore create-key-file /etc/chancery/keystore.key"},
		Sentence:    createKeyFileSentence,
		RunLocal:    runKeystoreCreateKeyFile,
	}
}

func runKeystoreCreateKeyFile(c *cli.Context) error {
	if err := softkey.CreateKeyFile(c.Args().First()); err != nil {
		return err
	}
	if err := sudo.ChownToService(c.Args().First()); err != nil {
		return err
	}
	summary := done(createKeyFileSentence, c.Args().First())
	summary.Note("Keep a copy on another machine.")
	announce(c, summary, "")
	return nil
}

func newCmdKeystoreServe() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "serve",
		Summary:     "host the PKCS#11 module for a node",
		Description: "The node starts this process itself and communicates with it over file descriptor 3.",
		Hidden:      true,
		RunLocal:    runKeystoreServe,
	}
}

func runKeystoreServe(*cli.Context) error {
	return daemon.ServeKeyStore()
}

func newCmdKeystoreCheck() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "check",
		Summary: "test the key store by logging in once and signing a message",
		Description: "It also tries what the production layout needs: a shared key, an identity encryption key and the rollback guard. " +
			"The test objects are removed afterwards. On a slow device, this can take a minute. Stop the node first. " +
			"On an HSM or KMS, an existing key signs random test data, even if it is revoked; the signature is discarded. " +
			"In AWS KMS, the shared key is billed, so it is tested only before the node joins a cluster.",
		Examples: []string{
			"chancery keystore check",
			"chancery keystore check -o json",
		},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.Bool("id", "print only this node's ID, which also works while the node is running"),
		},
		RunLocal: checkKeyStore,
	}
}

func checkKeyStore(c *cli.Context) (err error) {
	conf, err := loadConfigAsService(c)
	if err != nil {
		return err
	}
	id, idErr := daemon.NodeID(conf) // a node has none before it joins
	if c.Bool("id") {
		if idErr == nil {
			fmt.Fprintln(c.App.Writer, id)
		}
		return idErr
	}
	said := new(learned)
	ks, err := daemon.OpenKeyStore(c.Context, conf, slog.New(said))
	if errors.Is(err, disk.ErrLocked) && idErr == nil {
		fmt.Fprintf(c.App.ErrWriter, "node id: %s\n", id)
	}
	if err != nil {
		return said.add(err)
	}
	defer func() { err = errors.Join(err, ks.Close()) }()
	prober, ok := ks.(hsm.Prober)
	if !ok {
		fmt.Fprintf(c.App.Writer, "driver %s: %s\n", ks.Driver(), "opened")
		return nil
	}
	report := keyStoreReport{NodeID: id}
	if report.Report, err = prober.Probe(c.Context); err != nil {
		return said.add(err)
	}
	report.Warnings = said.beside(report.Warnings)
	report.Guard = daemon.LookAtGuard(c.Context, conf, ks, report.Notes)
	if report.Identity, err = daemon.CheckIdentityProtection(c.Context, conf, ks, &report.Report); err != nil {
		return err
	}
	report.Warnings = append(report.Warnings, report.Identity.Warnings...)
	if ks.Driver() == hsm.DriverAWSKMS && idErr == nil {
		report.SharedKeys = sharedKeySupport{InMemory: conf.KeyStore.GenerateInMemory, Untested: true,
			Why: "the test creates a billed key in AWS KMS, so it runs only before the node joins a cluster"}
	} else if report.SharedKeys, err = checkSharedKeys(c.Context, ks, conf.KeyStore.GenerateInMemory); err != nil {
		report.Warnings = append(report.Warnings, err.Error())
	}
	return errors.Join(writeKeyStoreReport(c, &report), report.SharedKeys.failure)
}

func writeKeyStoreReport(c *cli.Context, report *keyStoreReport) error {
	switch format := cmp.Or(c.String("output"), os.Getenv("CHANCERY_OUTPUT"), output.FormatTable); {
	case format == output.FormatYAML:
		return output.WriteYAML(c.App.Writer, report)
	case format == output.FormatJSON || c.Bool("verbose"):
		return output.WriteJSON(c.App.Writer, report)
	case !slices.Contains(output.Formats, format):
		return cmdutil.Usagef("unknown output format %q: choose one of %s", format, strings.Join(output.Formats, ", "))
	}
	if terminal := cmdutil.LocalTerminal(c); terminal != nil {
		return terminal.Print(output.View{Summary: storeSummary(report)})
	}
	return output.WriteColumns(c.App.Writer, storeVerdict(report), 2, ": ")
}

// storeSummary is storeVerdict for the text format.
func storeSummary(r *keyStoreReport) *output.Summary {
	rows := storeVerdict(r)
	verdict, details, everything := rows[0], rows[1:len(rows)-1], rows[len(rows)-1]
	summary := &output.Summary{Status: output.Warning, Sentence: verdict[1] + ".", Next: output.Step{Label: "All details", Command: everything[1]}}
	if r.Verified && !r.SharedKeys.Failed {
		summary.Status = output.Done
	}
	summary.AddRows(output.View{Rows: details})
	return summary
}

// keyStoreReport is the JSON output of `keystore check`.
type keyStoreReport struct {
	hsm.Report
	Guard daemon.GuardState `json:"rollback_guard"`

	Identity daemon.IdentityProtection `json:"identity_protection"`
	NodeID   lifecycle.NodeID          `json:"node_id,omitempty"`

	SharedKeys sharedKeySupport `json:"shared_keys"`
}

// identityText describes in one line how the node's secrets are stored.
func identityText(r *keyStoreReport) string {
	switch p := r.Identity; {
	case p.Enabled && p.Encrypted > 0 && p.Plaintext == 0:
		return "encrypted with a key from this key store"
	case p.AwaitsBackup:
		return "not encrypted yet: the node encrypts it once the cluster has the newest format and a backup"
	case p.Enabled:
		return "not encrypted yet: the node encrypts it at its next start"
	case p.Encrypted > 0:
		return "still encrypted: the node decrypts it at its next start"
	case !r.IdentityKey:
		return "not encrypted: the token cannot hold a key for protect_identity, so encrypt the volume of data_dir"
	}
	return "not encrypted: protect_identity is false"
}

// guardText says in one line whether an older copy of data_dir would be noticed.
func guardText(g daemon.GuardState) string {
	switch {
	case g.Why != "":
		return "none: " + g.Why
	case !g.Written:
		return "none yet: the node writes it to the " + guardPlace(g)
	}
	return fmt.Sprintf("in the %s, of node %s at entry %d", guardPlace(g), lifecycle.NodeID(g.Node).Short(), g.Index)
}

func guardPlace(g daemon.GuardState) string {
	if g.Place == "token" {
		return g.Place
	}
	return "directory " + g.Place
}

// storeVerdict summarizes the check of a key store for an operator. -o json has the
// mechanisms and all other details.
func storeVerdict(r *keyStoreReport) [][]string {
	verdict := "the key store works: it signed, and the signature verifies"
	if !r.Verified {
		verdict = "the key store opens, and no signature was verified"
	}
	if r.SharedKeys.Failed {
		verdict = "the key store opens, but the test of a shared key failed"
	}
	token := strings.TrimSpace(r.Token + " " + r.Model)
	if r.Serial != "" {
		token += ", serial " + r.Serial
	}
	rows := [][]string{{"verdict", verdict}, {"driver", strings.TrimSpace(r.Driver + " " + r.Library)}, {"token", token},
		{"key pairs", fmt.Sprint(r.KeyPairs)}, {"algorithms", output.OrDash(strings.Join(r.Algorithms, ", "))}}
	if r.Signed != "" {
		rows = append(rows, []string{"signed with", r.Signed})
	}
	rows = append(rows, []string{"rollback guard", guardText(r.Guard)}, []string{"identity", identityText(r)})
	if r.NodeID != "" {
		rows = append(rows, []string{"node id", string(r.NodeID)})
	}
	rows = append(rows, []string{"shared keys", sharedKeysText(r.SharedKeys)})
	for _, w := range r.Warnings {
		rows = append(rows, []string{"warning", w})
	}
	return append(rows, []string{"everything", "chancery keystore check -o json"})
}
