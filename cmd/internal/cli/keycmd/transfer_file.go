package keycmd

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const maxTransferFile = 64 << 10

// transferFile is the JSON document that travels to the offline machine as a request, and back
// with the envelope added.
type transferFile struct {
	wire.Transfer
	Envelope []byte `json:"envelope,omitempty"`
}

func readTransferFile(s *cmdutil.Session, name string) (f transferFile, err error) {
	data, err := s.ReadFile(name, maxTransferFile)
	if err != nil {
		return f, err
	}
	invalid := &userinput.Error{Name: name, Cause: "is not a valid request or envelope",
		Remedy: "create them with `chancery key share --request` and `chancery key rewrap`"}
	// The parser's error could quote a key file that was passed by mistake.
	if userinput.JSON(name, data, &f) != nil || f.ID == "" || len(f.PublicKey) == 0 {
		return f, invalid
	}
	// The names are printed in a command for the user to run.
	if lifecycle.CheckName("key", f.Key) != nil || lifecycle.CheckName("node", f.Node) != nil || lifecycle.CheckNodeID(lifecycle.NodeID(f.NodeID)) != nil {
		return f, invalid
	}
	if _, err := envelope.ParseRecipient(f.TransportKey); err != nil {
		return f, invalid
	}
	return f, nil
}

// writeTransferFile writes f and prints a summary. Any node can sign a request, so the summary has
// the node's ID and the transport key's fingerprint for the user to compare.
func writeTransferFile(s *cmdutil.Session, name string, f transferFile, next string) error {
	var data bytes.Buffer
	if err := output.WriteJSON(&data, f); err != nil {
		return err
	}
	if err := s.WriteFile(name, data.Bytes(), 0o644); err != nil {
		return err
	}
	fingerprint := fmt.Sprintf("sha256:%x", sha256.Sum256(f.TransportKey))
	if name == "-" {
		s.Notef("transport key: %s", fingerprint)
		s.Notef("node id: %s", f.NodeID)
		return nil
	}
	v := output.View{Value: f.Transfer, Names: []string{f.ID}}
	v.AddField("key", fmt.Sprintf("%s version %d", f.Key, f.Version))
	v.AddField("node", f.Node)
	v.AddField("node id", f.NodeID)
	v.AddField("transport key", fingerprint)
	v.AddField("expires", output.Time(f.ExpiresAt))
	v.AddField("file", name)
	v.AddField("next", next)
	key := fmt.Sprintf("version %d of %s for node %s", f.Version, f.Key, f.Node)
	v.Summary = &output.Summary{Status: output.Waiting, Sentence: "Requested " + key + ". The node does not have it yet."}
	if len(f.Envelope) > 0 {
		v.Summary = s.Summary(key)
	}
	v.Summary.AddField("File", name)
	v.Summary.AddField("Node ID", f.NodeID)
	v.Summary.AddField("Transport key", fingerprint)
	v.Summary.AddField("Expires", output.Time(f.ExpiresAt))
	v.Summary.Next.Command = next
	return s.Print(v)
}
