package authcmd

import (
	"bytes"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// changedStatement says how the signed text differs from the statement, if an editor or a
// shell has changed it in a known way; otherwise it returns "".
func changedStatement(statement []byte, signature string) string {
	blocks, err := userinput.Blocks("signature", []byte(signature))
	if err != nil || len(blocks) != 1 || len(blocks[0].DER) < len(sshsigMagic) {
		return ""
	}
	var blob struct {
		Version   uint32
		PublicKey []byte
		Rest      []byte `ssh:"rest"`
	}
	if ssh.Unmarshal(blocks[0].DER[len(sshsigMagic):], &blob) != nil {
		return ""
	}
	key, err := sshsig.ParseKey(blob.PublicKey)
	if err != nil {
		return ""
	}
	windows := bytes.ReplaceAll(statement, []byte("\n"), []byte("\r\n"))
	for _, c := range []struct {
		how  string
		text []byte
	}{
		{"its line ends were changed to those of Windows", windows},
		{"its last line end is missing", bytes.TrimSuffix(statement, []byte("\n"))},
		{"its line ends were changed to those of Windows, and the last is missing", bytes.TrimSuffix(windows, []byte("\r\n"))},
		{"a line end was added", append(bytes.Clone(statement), '\n')},
		{"a line end was added, and all were changed to those of Windows", append(bytes.Clone(windows), "\r\n"...)},
		{"a byte-order mark was added", append([]byte(output.ByteOrderMark), statement...)},
		{"a byte-order mark was added and its line ends were changed to those of Windows", append([]byte(output.ByteOrderMark), windows...)},
		{"it was changed to UTF-16, as PowerShell does", cmdutil.EncodeUTF16(windows)},
		{"it was changed to UTF-16, as PowerShell does", cmdutil.EncodeUTF16(append(bytes.Clone(windows), "\r\n"...))},
	} {
		if sshsig.Verify(key, wire.ApprovalNamespace, c.text, []byte(signature)) == nil {
			return c.how
		}
	}
	return ""
}

// sshsigMagic begins every SSH signature.
const sshsigMagic = "SSHSIG"
