package cluster

import (
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// signChanges signs the commands of state.ClassCaller, and verifies that t accepts all commands.
func signChanges(t *state.Trial, key crypto.Signer, commands []*command.Command) error {
	for _, cmd := range commands {
		if v := t.View(); key != nil && v.ClassOf(cmd) == state.ClassCaller {
			if err := signChange(v, key, cmd); err != nil {
				return fmt.Errorf("sign %s: %w", cmd.Body.Kind(), err)
			}
		}
		o, err := t.Do(cmd)
		if o.Code == state.SignatureRequired {
			return fmt.Errorf("%s: %w; specify the key of another admin with --sign-as", cmd.Body.Kind(), o.Err())
		}
		if err = errors.Join(err, o.Err()); err != nil {
			return fmt.Errorf("%s: %w", cmd.Body.Kind(), err)
		}
	}
	return nil
}

func signChange(v *state.View, key crypto.Signer, cmd *command.Command) error {
	// The id must carry the state's time, which lags after the restore of an old backup.
	at, digest := int64(v.Clock()), sha256.Sum256(command.Marshal(cmd.Body))
	cmd.Header.RequestID = fmt.Sprintf("%08x-%04x-7%s", at>>16, at&0xffff, uuid.NewString()[15:])
	cmd.Header.RequestDigest = digest[:]
	change, err := v.ChangeOf(cmd)
	if err != nil {
		return err
	}
	statement, err := change.Statement()
	if err != nil {
		return err
	}
	signature, err := sshsign.SignWith(key, command.ChangeNamespace, statement)
	cmd.Header.Signatures = [][]byte{signature}
	return err
}
