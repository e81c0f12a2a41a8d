package clustercmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
)

const bootstrapPollInterval = 500 * time.Millisecond

func newCmdClusterBootstrap() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "bootstrap",
		Args:    "NAME",
		Summary: "create the files for a new cluster, and wait for its nodes",
		Description: `
			Run this command on your workstation. It creates the first admin's private key and
			certificate. It also creates a directory named node, which has the configuration for all
			nodes. Install that directory on every node while the command waits.

			The cluster has backups from the start, which only its kit decrypts. Without --kit, the
			command creates a kit without a root CA. It prompts for the kit's passphrase, or generates
			one if there is no terminal. With --kit and --tls-host, it also writes pki.toml, which
			declares an issuing CA under the kit's offline root.

			When the nodes have formed the cluster, the command saves the connection settings as a
			context called NAME. Later commands use that context by default. If you interrupt the
			command, run it again: it keeps the existing files.`,
		Examples: []string{
			"chancery cluster bootstrap prod --peers n1.example.com,n2.example.com,n3.example.com",
			"chancery cluster bootstrap prod --peers n1.example.com,n2.example.com,n3.example.com --tls-host pki.example.com --kit kit.pub",
		},
		Flags: []cmdutil.Flag{
			cmdutil.StringSlice("peers", "form the cluster from the nodes at these `HOSTS`, separated by commas").Required(),
			cmdutil.StringSlice("tls-host", "add `NAME` to every node's TLS certificate, such as the name of a load balancer").List(),
			cmdutil.InputFile("kit", "use the public kit `FILE` from 'chancery ceremony init'"),
			cmdutil.String("dir", "write the files to `DIR`").DefaultText("the cluster's name"),
			cmdutil.Bool("no-wait", "write the files and exit, without waiting for the nodes or saving connection settings"),
		},
		Sentence: "Created cluster {name}",
		Run:      runClusterBootstrap,
	}
}

// bootstrapResult is the output of cluster bootstrap.
type bootstrapResult struct {
	Name      string   `json:"name"`
	NodeDir   string   `json:"node_dir"`
	ClusterID string   `json:"cluster_id,omitempty"`
	Addrs     []string `json:"addrs,omitempty"`
}

func runClusterBootstrap(s *cmdutil.Session) error {
	spec, err := readBootstrapSpec(s)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(cmp.Or(s.String("dir"), spec.Name))
	if err != nil {
		return err
	}
	files := bootstrapDir(dir)
	if _, err := loadContextsFor(spec.Name, files); err != nil {
		return err
	}
	if err := files.create(spec, time.Now()); err != nil {
		return err
	}
	if spec.Kit, err = files.installKit(s, spec.Kit); err != nil {
		return err
	}
	result := bootstrapResult{Name: spec.Name, NodeDir: files.path(nodeDir)}
	s.Notef("Copy %s to every node, and install it there: sudo /usr/share/chancery/setup-node node", result.NodeDir)
	s.Notef("Do not copy %s: it is the admin's private key.", files.path(adminKeyFile))
	if advice := custody.KitAdvice(dir); advice != "" {
		s.Notef("warning: %s", advice)
	}
	if s.IsSet("kit") && spec.hasLayout() {
		s.Notef("When the cluster is ready, run: chancery apply -f %s", shell.Quote(files.path(pkiFile)))
	}
	if s.Bool("no-wait") {
		waiting := &output.Summary{Status: output.Waiting, Sentence: "Wrote the files for cluster " + spec.Name + ". It forms when its nodes start."}
		return printBootstrapResult(s, result, waiting)
	}

	s.NoTimeout()
	secret, err := files.readSecret()
	if err != nil {
		return err
	}
	formed, err := awaitFormed(s, secret, spec.Peers)
	if err != nil {
		return err
	}
	result.ClusterID = formed.ClusterID
	for _, v := range formed.Voters {
		result.Addrs = append(result.Addrs, v.API)
	}
	slices.Sort(result.Addrs)
	if err := cmdutil.ReplacePublicFile(files.path(caFile), []byte(formed.CABundle)); err != nil {
		return err
	}
	if err := saveBootstrapContext(s, spec.Name, files, result.Addrs); err != nil {
		return err
	}
	if err := spec.confirmKit(s); err != nil {
		return fmt.Errorf("the cluster has formed, but does not use this kit: %w", err)
	}
	return printBootstrapResult(s, result, s.Summary(spec.Name+", and saved it as the default context"))
}

func readBootstrapSpec(s *cmdutil.Session) (spec bootstrapSpec, err error) {
	spec.Name = s.Arg(0)
	if err := lifecycle.CheckName("cluster", spec.Name); err != nil {
		return spec, cmdutil.Usagef("%v", err)
	}
	if spec.Peers, err = bootstrap.ParsePeers(strings.Join(s.StringSlice("peers"), ",")); err != nil {
		return spec, cmdutil.Usagef("--peers: %v", err)
	}
	for _, host := range config.Split(s.StringSlice("tls-host")...) {
		a, err := bootstrap.ParseAddress(host)
		if err != nil {
			return spec, cmdutil.Usagef("--tls-host: %v", err)
		}
		spec.TLSHosts = append(spec.TLSHosts, a.Host())
	}
	if s.IsSet("kit") {
		err = spec.readKit(s)
	}
	return spec, err
}

// awaitFormed waits until every peer is a voter, and prints each new reason for waiting.
func awaitFormed(s *cmdutil.Session, secret bootstrap.Secret, peers bootstrap.Peers) (bootstrap.Status, error) {
	reason := "no node has responded"
	for {
		status, err := bootstrap.Formed(bootstrap.Query(s.Ctx, secret, peers, bootstrap.Request{}))
		if err == nil {
			return status, nil
		}
		if s.Ctx.Err() == nil && err.Error() != reason {
			reason = err.Error()
			s.Notef("%s", reason)
		}
		select {
		case <-s.Ctx.Done():
			return status, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "timeout", Exit: cmdutil.ExitUnavailable, Retryable: true,
				Message: "the cluster has not formed: " + reason, Hint: "run the same command again to keep waiting"}}
		case <-time.After(bootstrapPollInterval):
		}
	}
}

// loadContextsFor loads the contexts. It fails if the name is taken by another cluster's context.
func loadContextsFor(name string, files bootstrapDir) (config.Contexts, error) {
	all, err := config.Load()
	if old, taken := all.Contexts[name]; taken && old.CA != files.path(caFile) {
		return all, cmdutil.Usagef("the context %s already exists (%s): choose another name for the cluster", name, strings.Join(old.Addrs, ","))
	}
	return all, err
}

// saveBootstrapContext checks that the admin can log in, and then saves the default context.
func saveBootstrapContext(s *cmdutil.Session, name string, files bootstrapDir, addrs []string) error {
	s.Profile = config.Context{Addrs: addrs, CA: files.path(caFile), Cert: files.path(adminCertFile), CertKey: files.path(adminKeyFile)}
	if _, err := cmdutil.Call(s, (*client.Client).Cluster); err != nil {
		return fmt.Errorf("the cluster has formed, but connecting to it as its admin failed: %w", err)
	}
	all, err := loadContextsFor(name, files)
	if err != nil {
		return err
	}
	all.Contexts[name], all.Current = s.Profile, name
	if err := cmdutil.SaveContexts(all); err != nil {
		return err
	}
	s.Receiptf("The cluster is ready. Context %s is now the default.", name)
	if len(config.Environment().Addrs) > 0 || cmp.Or(os.Getenv("CHANCERY_CONTEXT"), name) != name {
		s.Notef("warning: CHANCERY_ADDR, CHANCERY_ADDRS or CHANCERY_CONTEXT overrides the default context: unset it, or pass --context %s", shell.Quote(name))
	}
	return nil
}

func printBootstrapResult(s *cmdutil.Session, r bootstrapResult, sum *output.Summary) error {
	sum.AddField("Cluster ID", r.ClusterID)
	sum.AddField("Addresses", strings.Join(r.Addrs, ", "))
	v := output.View{Value: r, Summary: sum, Header: []string{"NAME", "ID", "ADDRS"}}
	v.AddRow(r.Name, r.Name, r.ClusterID, strings.Join(r.Addrs, ","))
	return s.Print(v)
}
