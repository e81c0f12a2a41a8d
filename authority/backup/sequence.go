package backup

import (
	"crypto/x509"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// FirstCommands returns the commands that follow BeginEpoch in every recovery, and applies them to the
// trial. They move CRL numbers and KRL versions past those that were lost, and migrate an old state.
func FirstCommands(t *state.Trial, head command.Header, now time.Time) ([]command.Body, error) {
	commands := []command.Body{&command.RecordLostVersions{At: lifecycle.Instant(now.UnixMilli())}}
	if c := t.View().Cluster(); c.Format < command.MinServedFormat {
		// With signed changes, only the entry directly after BeginEpoch may record the time. The formats
		// that cannot record it have no signed changes.
		position := 0
		if c.Settings.RequiresSignatures() {
			position = 1
		}
		commands = slices.Insert(commands, position, command.Body(&command.Migrate{Format: command.MinServedFormat}))
	}
	p := &planner{trial: t, head: head}
	for _, body := range commands {
		if _, err := p.do(body); err != nil {
			return nil, fmt.Errorf("apply %s after the start of the epoch: %w", body.Kind(), err)
		}
	}
	return commands, nil
}

// ReadCRLNumbers returns the numbers in the *.crl files below dir that a CA of the state has
// signed. It adds unreadable files to e.Refused.
func (e *Evidence) ReadCRLNumbers(v *state.View, dir fs.FS) (found []command.LostCRL, err error) {
	err = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || path.Ext(name) != ".crl" {
			return nil //nolint:nilerr // AddDir reports unreadable directories
		}
		numbers, err := readCRLNumbers(v, dir, name)
		if err != nil {
			e.Refused = append(e.Refused, Refused{File: name, Why: err.Error()})
		}
		found = append(found, numbers...)
		return nil
	})
	return found, err
}

func readCRLNumbers(v *state.View, dir fs.FS, name string) (found []command.LostCRL, err error) {
	f, err := dir.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read only
	b, err := userinput.Read(name, f, userinput.MaxCRLFile)
	if err != nil {
		return nil, err
	}
	ders, err := userinput.CRLs(name, b)
	if err != nil {
		return nil, err
	}
	for _, der := range ders {
		list, err := userinput.ParseCRL(der)
		if err != nil {
			return found, err
		}
		kid := crlSigner(v, list)
		if kid == "" || list.Number == nil {
			continue
		}
		lost := []command.LostCRL{{KID: kid, Number: list.Number.Uint64()}}
		if !list.Number.IsUint64() || (&command.RecordLostVersions{CRLs: lost}).Check() != nil {
			return found, fmt.Errorf("CRL number %s is too large to continue", list.Number)
		}
		found = append(found, lost...)
	}
	return found, nil
}

// crlSigner returns the kid of the CA key that signed a CRL, or "" if the state does not have it.
func crlSigner(v *state.View, list *x509.RevocationList) string {
	for _, ca := range v.CACerts("") {
		cert, err := userinput.ParseCertificate(ca.DER)
		if err == nil && cert.Subject.String() == list.Issuer.String() && list.CheckSignatureFrom(cert) == nil {
			return ca.KID
		}
	}
	return ""
}
