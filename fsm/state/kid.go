package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A kid belongs to one version. It has one instance, or one per holder if the version is shared.

// VersionByKID returns the version that a kid belongs to, or nil.
func (r rows) VersionByKID(kid string) *lifecycle.Version {
	if row := get[KIDRow](r.hot, TableKIDs, kid); row != nil {
		return r.Version(row.Key, row.Version)
	}
	return nil
}

// InstanceByKID returns a node's instance with this kid, in any condition, or nil.
func (r rows) InstanceByKID(kid string, node lifecycle.NodeID) *lifecycle.Instance {
	if row := get[KIDRow](r.hot, TableKIDs, kid); row != nil {
		if i := r.Instance(row.Key, row.Version, node); i != nil && i.KID == kid {
			return i
		}
	}
	return nil
}

// InstancesByKID returns every instance with this kid, in any condition, ordered by node.
func (r rows) InstancesByKID(kid string) []*lifecycle.Instance {
	row := get[KIDRow](r.hot, TableKIDs, kid)
	if row == nil {
		return nil
	}
	return slices.DeleteFunc(r.Instances(row.Key, row.Version), func(i *lifecycle.Instance) bool { return i.KID != kid })
}

// Holders returns the ready instances of a version on signing members, ordered by node.
func (r rows) Holders(key lifecycle.KeyID, version uint64) []*lifecycle.Instance {
	return slices.DeleteFunc(r.Instances(key, version), func(i *lifecycle.Instance) bool {
		return i.Condition != lifecycle.Ready || !r.Node(i.Node).Signs()
	})
}

// PublicKeys returns one instance for each kid of a version.
func (r rows) PublicKeys(v *lifecycle.Version) []*lifecycle.Instance {
	bound := slices.DeleteFunc(r.Instances(v.Key, v.Number), func(i *lifecycle.Instance) bool { return i.KID == "" })
	if v.Shared == nil || len(bound) == 0 {
		return bound
	}
	return []*lifecycle.Instance{slices.MaxFunc(bound, func(a, b *lifecycle.Instance) int { return r.usability(a) - r.usability(b) })}
}

// usability ranks the copies of a shared key. The best copy represents the kid, so that stopping
// one holder changes nothing for verifiers.
func (r rows) usability(i *lifecycle.Instance) (rank int) {
	n := r.Node(i.Node)
	for _, ok := range []bool{i.PublishedAt != 0, i.Condition == lifecycle.Ready, i.Revocation == nil, n.Signs(), n.SealedFor(i.Key) == nil} {
		rank *= 2
		if ok {
			rank++
		}
	}
	return rank
}

// representative returns the instance that represents a kid.
func (r rows) representative(row *KIDRow) *lifecycle.Instance {
	if v := r.Version(row.Key, row.Version); v != nil && v.Shared != nil {
		if best := r.PublicKeys(v); len(best) > 0 {
			return best[0]
		}
	}
	return r.Instance(row.Key, row.Version, row.Node)
}

// TableImportedKIDs has a KIDRow for each imported kid. Rows are never deleted, so that a JWT of a
// destroyed key cannot take on the status of another key.
const TableImportedKIDs Table = "importedkids"

// minKIDPrefix is the length from which lookups accept a prefix of a thumbprint.
const minKIDPrefix = 8

// ResolveKID returns the thumbprint for an imported kid of key, or of any key if key is "". It returns
// any other kid unchanged.
func (r rows) ResolveKID(key lifecycle.KeyID, kid string) string {
	if row := get[KIDRow](r.hot, TableImportedKIDs, kid); row != nil && (key == "" || key == row.Key) {
		return r.Version(row.Key, row.Version).Shared.KID
	}
	return kid
}

// VerifierKID is the inverse of ResolveKID.
func (r rows) VerifierKID(thumbprint string) string {
	if v := r.VersionByKID(thumbprint); v != nil {
		return v.VerifierKID(thumbprint)
	}
	return thumbprint
}

func importsKID(s *command.Sharing) bool { return s != nil && s.ImportedKID != "" }

// hasImportedKID reports whether the key's trust set has an imported kid, or may get one.
func (r rows) hasImportedKID(key lifecycle.KeyID) bool {
	return slices.ContainsFunc(r.Versions(key), func(v *lifecycle.Version) bool {
		return v.Shared != nil && v.Shared.ImportedKID != "" && !v.Distrusts()
	})
}

// lostImportedKIDKey is the key in TableLostVersions of an imported kid whose version a restore has
// lost. The value is the thumbprint of its key pair. No thumbprint starts with NUL; see lostKIDKey.
func lostImportedKIDKey(kid string) string { return lostKIDKey("\x00" + kid) }

// reserveImportedKIDs keeps other key pairs from taking the imported kids of a reapplied record. It
// never replaces a reservation, so that a forged record cannot free a kid.
func (x *tx) reserveImportedKIDs(w *lifecycle.Withdrawal) (o Outcome) {
	for _, k := range w.PublicKeys {
		switch row := get[KIDRow](x.hot, TableImportedKIDs, k.ImportedKID); {
		case k.ImportedKID == "":
		case row != nil && x.ResolveKID("", k.ImportedKID) != k.KID:
			o = needsReview("its kid %q now belongs to another key pair: run chancery key rotate %s", k.ImportedKID, row.Key)
		case row == nil && x.coldGet(TableLostVersions, lostImportedKIDKey(k.ImportedKID)) == nil:
			x.coldPut(TableLostVersions, lostImportedKIDKey(k.ImportedKID), []byte(k.KID))
		}
	}
	return o
}

// checkImportedKID rejects an imported kid that could be mistaken for the kid of another key pair.
func (x *tx) checkImportedKID(name string, k *lifecycle.Key, kid, thumbprint string) Outcome {
	switch format := x.Cluster().Format; {
	case kid == "":
		return Outcome{}
	case format < command.Format6:
		return refuse(FormatTooLow, name, "keeping a kid requires format %d, and the cluster is at %d: upgrade every node, then run chancery cluster raise-format", command.Format6, format)
	case !k.Purpose.SignsTokens():
		return refuse(Invalid, name, "only a key that signs JWTs can keep its kid, and this key has the purpose %s", k.Purpose)
	case get[KIDRow](x.hot, TableImportedKIDs, kid) != nil:
		return refuse(AlreadyExists, name, "the kid %q belongs to another key, and kids are never reused: add --kid none to use the thumbprint", kid)
	case len(kid) >= minKIDPrefix && len(list[KIDRow](x.freeze(), TableKIDs, kid[:minKIDPrefix])) > 0:
		return refuse(AlreadyExists, name, "the kid %q starts like the kid of another key: add --kid none to use the thumbprint", kid)
	}
	if owner := x.coldGet(TableLostVersions, lostImportedKIDKey(kid)); owner != nil && string(owner) != thumbprint {
		return refuse(AlreadyExists, name, "the kid %q belonged to another key before the cluster was restored, and kids are never reused: add --kid none to use the thumbprint", kid)
	}
	return Outcome{}
}
