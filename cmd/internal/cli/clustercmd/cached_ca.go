package clustercmd

import (
	"encoding/pem"
	"os"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// exportCachedCAs writes the node CAs that the client trusts. It sends no request.
func exportCachedCAs(s *cmdutil.Session) error {
	format, err := s.CABundleFormat(s.String("out"))
	if err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	var bundle []byte
	var cas [][]byte
	for _, ca := range c.NodeCAs() {
		cas = append(cas, ca.Raw)
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})...)
	}
	if len(bundle) == 0 {
		return cmdutil.Usagef("--cached requires a CA file with a node's CA: select the context, or pass the --ca file, that you used with the cluster")
	}
	var voters []*lifecycle.Node
	for _, m := range c.Members() {
		if m.Voter {
			voters = append(voters, &lifecycle.Node{CACert: m.CA, Voter: true})
		}
	}
	comments := nodetrust.FormerComments(voters, cas)
	if len(c.Members()) == 0 {
		s.Notef("warning: this client has cached no nodes for %s, so the bundle has only the CAs in that file", s.Profile.CA)
		if info, err := os.Stat(s.Profile.CA); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
			file, err := s.ReadFile(s.Profile.CA, userinput.MaxCertificateFile)
			if err != nil {
				return err
			}
			comments = nodetrust.Comments(string(file))
		}
	}
	return s.WritePEMAs(s.String("out"), format, append([]byte(comments), bundle...))
}
