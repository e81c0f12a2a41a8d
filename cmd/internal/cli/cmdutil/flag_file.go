package cmdutil

import "slices"

// A FileKind says how a command uses the file that a flag specifies.
type FileKind int

// Kinds of file flags. If one path is passed to several flags, the highest kind applies.
const (
	NotAFile FileKind = iota
	// InputKind is text or DER. Session.ReadFile and Session.Open convert text to UTF-8 without a
	// byte-order mark, and reject an empty file.
	InputKind
	// PasswordKind is left unchanged for userinput.Secret, which rejects what an editor has added.
	PasswordKind
	// BinaryKind is left unchanged and may be empty.
	BinaryKind
	// OutputKind is written by the command.
	OutputKind
)

// InputFile declares a flag for a file that the user supplies. See InputKind.
func InputFile(name, usage string) Flag { return String(name, usage).withFile(InputKind) }

// InputFiles declares a repeatable InputFile.
func InputFiles(name, usage string) Flag { return StringSlice(name, usage).withFile(InputKind) }

// PasswordFile declares a flag for a file that contains a password. See PasswordKind.
func PasswordFile(name, usage string) Flag { return String(name, usage).withFile(PasswordKind) }

// BinaryFile declares a flag for a file that can contain any bytes, such as a message to sign.
func BinaryFile(name, usage string) Flag { return String(name, usage).withFile(BinaryKind) }

// OutputFile declares a flag for a file that the command writes.
func OutputFile(name, usage string) Flag { return String(name, usage).withFile(OutputKind) }

func (f Flag) withFile(kind FileKind) Flag { f.file = kind; return f }

// FileKind returns how the command uses the flag's file.
func (f Flag) FileKind() FileKind { return f.file }

// fileKind returns the kind of the flag that specifies path, or NotAFile if no flag does.
func (s *Session) fileKind(path string) (kind FileKind) {
	for _, f := range s.flags {
		if f.file <= kind {
			continue
		}
		paths := []string{s.String(f.name)}
		if f.kind == kindStringSlice {
			paths = s.StringSlice(f.name)
		}
		if slices.Contains(paths, path) {
			kind = f.file
		}
	}
	return kind
}
