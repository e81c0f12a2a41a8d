package cbom

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A FoundKey is a key pair that a scan has found, and that the cluster does not manage.
type FoundKey struct {
	ID          string // a hash of the public key
	Algorithm   string // such as RSA-2048, ECDSA-P256, Ed25519 or ML-DSA-65
	Status      string
	Private     bool // its private key was found
	Subjects    []string
	Occurrences []Occurrence
}

// AddFoundKey adds k and its algorithm. It claims no security level for an algorithm that it does not know.
func (b *BOM) AddFoundKey(k FoundKey) {
	key := &keyProperties{Type: "public-key", ID: k.ID}
	if k.Private {
		key.Type = "private-key"
	}
	if p, ok := foundAlgorithm(k.Algorithm); ok {
		key.AlgorithmRef = b.addSignatureAlgorithm(k.Algorithm, p)
	}
	if bits, ok := strings.CutPrefix(k.Algorithm, "RSA-"); ok {
		key.Size, _ = strconv.Atoi(bits) // 0 is omitted
	}
	name := ""
	properties := []property{{"chancery:status", k.Status}, {"chancery:algorithm", k.Algorithm}}
	for _, subject := range k.Subjects {
		name = cmp.Or(name, subject)
		properties = append(properties, property{"chancery:subject", subject})
	}
	b.add(component{
		Ref: "found/" + k.ID, Name: cmp.Or(name, k.ID), Properties: properties, Evidence: evidence{k.Occurrences},
		Crypto: cryptoProperties{AssetType: "related-crypto-material", Key: key},
	})
}

func foundAlgorithm(name string) (p algorithmProperties, ok bool) {
	if bits, ok := strings.CutPrefix(name, "RSA-"); ok {
		return algorithmProperties{ParameterSet: bits}, true
	}
	if bits, ok := strings.CutPrefix(name, "ECDSA-P"); ok {
		return algorithmProperties{Curve: "secp" + bits + "r1"}, true
	}
	if name == "Ed25519" {
		return algorithms[lifecycle.EdDSA], true
	}
	p, ok = algorithms[lifecycle.Algorithm(name)]
	return p, ok
}

// AddLimit records a reason why the bill may be incomplete.
func (b *BOM) AddLimit(text string) {
	b.Metadata.Properties = append(b.Metadata.Properties, property{"chancery:limit", text})
}
