package certcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// maxImportFile is the size limit in bytes of a file for cert import: about 150,000 certificates.
const maxImportFile = 256 << 20

var certificateExtensions = []string{".pem", ".crt", ".cer", ".der"}

// readCertificateFiles adds the certificates of the command's arguments to set.
func readCertificateFiles(s *cmdutil.Session, set *pki.ExistingCertificates) error {
	files, err := expandDirectories(s.Args().Slice())
	if err != nil {
		return err
	}
	progress := s.StartProgress("verifying certificates")
	defer progress.Stop()
	done := 0
	for _, file := range files {
		b, err := s.ReadFile(file, maxImportFile)
		if err != nil {
			return err
		}
		certs, err := userinput.Certificates(file, b)
		if err != nil {
			return err
		}
		for _, cert := range certs {
			if err := set.Add(file, cert); err != nil {
				return err
			}
			if err := s.Ctx.Err(); err != nil {
				return fmt.Errorf("verify certificates: %w", err)
			}
			done++
			progress.Setf("verifying certificates: %d", done)
		}
	}
	return nil
}

// expandDirectories replaces each directory with the certificate files directly inside it.
func expandDirectories(args []string) (files []string, err error) {
	for _, arg := range args {
		if info, err := os.Stat(arg); err != nil || !info.IsDir() {
			files = append(files, arg) // reading it reports any error
			continue
		}
		entries, err := os.ReadDir(arg)
		if err != nil {
			return nil, fmt.Errorf("list certificates: %w", err)
		}
		for _, e := range entries {
			name := e.Name()
			if !e.IsDir() && !strings.HasPrefix(name, ".") && slices.Contains(certificateExtensions, strings.ToLower(filepath.Ext(name))) {
				files = append(files, filepath.Join(arg, name))
			}
		}
	}
	if len(files) == 0 {
		return nil, cmdutil.Usagef("no file in %s ends in one of %s", strings.Join(args, ", "), strings.Join(certificateExtensions, ", "))
	}
	return files, nil
}
