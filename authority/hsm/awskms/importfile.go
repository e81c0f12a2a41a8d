package awskms

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/osfile"
)

const importSuffix = ".import"

// pendingImport is a KMS key that this node has created for a transfer, and has not aliased yet.
// No field is secret.
type pendingImport struct {
	ARN     string        `json:"arn"`
	KeySpec types.KeySpec `json:"key_spec"`
	Label   string        `json:"label"`

	// These are empty until GetParametersForImport has succeeded.
	TransportKey []byte    `json:"transport_key,omitempty"`
	Token        []byte    `json:"import_token,omitempty"`
	Expires      time.Time `json:"expires,omitzero"`

	// Verified is set before CreateAlias is sent. From then on, the key may have an alias that KMS
	// does not show yet.
	Verified bool `json:"verified,omitempty"`
}

// importDir is a directory with one file per pendingImport. If it is "", there are none.
type importDir string

func (d importDir) path(id hsm.ObjectID) string {
	return filepath.Join(string(d), id.String()+importSuffix)
}

// load returns nil if no import is pending for id.
func (d importDir) load(id hsm.ObjectID) (*pendingImport, error) {
	if d == "" {
		return nil, nil
	}
	data, err := os.ReadFile(d.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var p pendingImport
	if err := json.Unmarshal(data, &p); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", d.path(id), hsm.ErrCorrupt, err)
	}
	if _, err := hsm.Locator(p.ARN).KeyARN(); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", d.path(id), hsm.ErrCorrupt, err)
	}
	return &p, nil
}

func (d importDir) save(id hsm.ObjectID, p *pendingImport) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return osfile.AtomicWriter{Perm: 0o600}.WriteFile(d.path(id), data)
}

func (d importDir) remove(id hsm.ObjectID) error {
	if err := os.Remove(d.path(id)); err != nil {
		return err
	}
	return osfile.SyncDir(string(d))
}

func (d importDir) list() ([]hsm.ObjectID, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var ids []hsm.ObjectID
	for _, entry := range entries {
		name, isImport := strings.CutSuffix(entry.Name(), importSuffix)
		if id, ok := parseID(name); ok && isImport {
			ids = append(ids, id)
		}
	}
	return ids, nil
}
