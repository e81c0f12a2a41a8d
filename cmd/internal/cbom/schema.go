package cbom

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// BOM is a bill of materials. Its JSON encoding is a CycloneDX document.
type BOM struct {
	Format       string      `json:"bomFormat"`
	SpecVersion  string      `json:"specVersion"`
	SerialNumber string      `json:"serialNumber"`
	Version      int         `json:"version"`
	Metadata     metadata    `json:"metadata"`
	Components   []component `json:"components"`

	refs map[string]bool // of Components
}

type metadata struct {
	Timestamp  wire.Time  `json:"timestamp"`
	Properties []property `json:"properties,omitempty"`
}

type component struct {
	Type        string           `json:"type"`
	Ref         string           `json:"bom-ref"`
	Name        string           `json:"name"`
	Version     string           `json:"version,omitempty"`
	Description string           `json:"description,omitempty"`
	Crypto      cryptoProperties `json:"cryptoProperties"`
	Properties  []property       `json:"properties,omitempty"`
	Evidence    evidence         `json:"evidence,omitzero"`
}

type evidence struct {
	Occurrences []Occurrence `json:"occurrences"`
}

// An Occurrence is a place where a key was found.
type Occurrence struct {
	Location string `json:"location"`
	Line     int    `json:"line,omitempty"`
	Context  string `json:"additionalContext"` // what the place has, such as the private key
}

type property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

type cryptoProperties struct {
	AssetType   string                 `json:"assetType"`
	Algorithm   *algorithmProperties   `json:"algorithmProperties,omitempty"`
	Certificate *certificateProperties `json:"certificateProperties,omitempty"`
	Key         *keyProperties         `json:"relatedCryptoMaterialProperties,omitempty"`
}

type algorithmProperties struct {
	Primitive    string   `json:"primitive"`
	ParameterSet string   `json:"parameterSetIdentifier,omitempty"`
	Curve        string   `json:"curve,omitempty"`
	Padding      string   `json:"padding,omitempty"`
	Functions    []string `json:"cryptoFunctions"`
	QuantumLevel int      `json:"nistQuantumSecurityLevel"`
}

type certificateProperties struct {
	Subject               string    `json:"subjectName"`
	Issuer                string    `json:"issuerName"`
	NotBefore             wire.Time `json:"notValidBefore,omitzero"`
	NotAfter              wire.Time `json:"notValidAfter,omitzero"`
	SignatureAlgorithmRef string    `json:"signatureAlgorithmRef"`
	KeyRef                string    `json:"subjectPublicKeyRef,omitempty"`
	Format                string    `json:"certificateFormat"`
}

type keyProperties struct {
	Type           string          `json:"type"`
	ID             string          `json:"id"`
	State          lifecycle.State `json:"state,omitempty"` // both use the names of SP 800-57
	AlgorithmRef   string          `json:"algorithmRef,omitempty"`
	ActivationDate wire.Time       `json:"activationDate,omitzero"`
	Size           int             `json:"size,omitempty"`
}
