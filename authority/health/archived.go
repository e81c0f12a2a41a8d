package health

import (
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxArchived bounds the archived certificates that are read and cached.
const maxArchived = 20_000

// An ArchiveCache retains the newest archived certificates. A certificate is archived a day after it
// expires, but it still uses up its successor, and may itself lack one. The cache also retains the
// names of the imported certificates.
//
// The zero value is ready, and it is safe for concurrent use.
type ArchiveCache struct {
	mu    sync.Mutex // held while reading, so that simultaneous requests share the work
	files map[archiveVersion]*archiveFile

	importedMu sync.Mutex // likewise, for imported
	imported   *importedNames
}

// archiveVersion identifies the content of a file. The count of an open file grows.
type archiveVersion struct{ epoch, number, count uint64 }

// An archiveFile has the certificates of one file that can have a derived successor. It never changes.
type archiveFile struct {
	certs      []*lifecycle.Certificate
	byName     map[string][]*lifecycle.Certificate
	algorithms map[lifecycle.Serial]string // the keyAlgorithm of each of certs
}

// archived is the part of the archive that was read.
type archived struct {
	files        []*archiveFile
	omittedUntil lifecycle.Instant // certificates that expired by then may be missing; 0 = none is
}

func (a *archived) named(name string) (certs []*lifecycle.Certificate) {
	for _, f := range a.files {
		certs = append(certs, f.byName[name]...)
	}
	return certs
}

// algorithmOf returns the keyAlgorithm of a certificate, if it is among those that were read.
func (a *archived) algorithmOf(serial lifecycle.Serial) (algorithm string, found bool) {
	for _, f := range a.files {
		if algorithm, found := f.algorithms[serial]; found {
			return algorithm, true
		}
	}
	return "", false
}

func (c *ArchiveCache) read(v *state.View) (*archived, error) {
	files, omittedUntil, err := v.NewestCertificateArchives(maxArchived)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all, current := &archived{omittedUntil: omittedUntil}, map[archiveVersion]*archiveFile{}
	for _, a := range files {
		version := archiveVersion{v.Position().Epoch, a.ID.Number, a.Count}
		f := c.files[version]
		if f == nil {
			if f, err = readArchiveFile(v, a); err != nil { // a node can lack a file, and the results then have a warning
				all.omittedUntil = max(all.omittedUntil, a.LastExpiry)
				continue
			}
		}
		current[version] = f
		all.files = append(all.files, f)
	}
	c.files = current
	return all, nil
}

func readArchiveFile(v *state.View, a *lifecycle.Archive) (*archiveFile, error) {
	certs, err := v.CertificatesInArchive(a)
	if err != nil {
		return nil, err
	}
	f := &archiveFile{byName: map[string][]*lifecycle.Certificate{}, algorithms: map[lifecycle.Serial]string{}}
	for _, cert := range certs {
		if !takesPartInRenewals(cert) || cert.ReplacedBy != nil {
			continue
		}
		f.certs = append(f.certs, cert)
		f.algorithms[cert.Serial] = ""
		for _, name := range cert.Names() {
			f.byName[name] = append(f.byName[name], cert)
		}
	}
	return f, v.EachDERInArchive(a, func(serial lifecycle.Serial, der []byte) {
		if _, wanted := f.algorithms[serial]; wanted {
			f.algorithms[serial] = keyAlgorithm(der)
		}
	})
}
