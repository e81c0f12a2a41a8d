package api

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(reading[wire.Ceremony]("ceremony.show", wire.PathCeremony, "List what depends on an offline root or an escrow key", (*call).showCeremony))
	declare(changing("issuer.import-parent-crl", wire.PathImportParentCRL, "Import the CRL of the external CA above an issuer", (*call).importParentCRL,
		about[*command.ImportParentCRL]{progress: (*call).reportStopped, preview: previewStopped[*command.ImportParentCRL], effects: func(p *planned, c *command.ImportParentCRL) {
			if crl, err := lifecycle.ReadCRL(c.CRL); err == nil {
				p.say("every node would serve CRL %d of the parent of %s, and every CA among its %d entries would stop issuing", crl.Number, c.Issuer, len(crl.Entries))
			}
		}}))
}

func (c *call) importParentCRL(req authority.Request, in *wire.ImportParentCRL) (any, error) {
	r, err := c.Service.ImportParentCRL(c.r.Context(), req, translate.ImportParentCRL(c.name(), in))
	return c.operation(requested{key: c.name()}, r, err)
}

func (c *call) showCeremony() (any, error) {
	v := c.snap.View
	cluster, needs := v.Cluster(), c.liveHealth(v).Ceremony()
	w := wire.Ceremony{Cluster: cluster.Name, ClusterID: cluster.ID, Epoch: cluster.Epoch, PublicURLs: append([]string{}, publish.Bases(v, "")...),
		Nodes: []wire.CeremonyNode{}, CAs: []wire.ExternalCA{}, Keys: []wire.EscrowedKey{}, ParentCRLs: [][]byte{}, Position: transport.Position(v.Position())}
	w.Generating, w.Restore = needs.Generating, &wire.RestoreAccess{AdminKeys: append([]string{}, v.RestoreKeys()...), BackupRecipients: []string{}}
	if backup := cluster.Settings.Backup; backup != nil {
		w.Restore.BackupRecipients = backup.Recipients
	}
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Member {
			w.Nodes = append(w.Nodes, wire.CeremonyNode{Name: n.Name, ID: n.ID})
		}
	}
	slices.SortFunc(w.Nodes, func(a, b wire.CeremonyNode) int { return cmp.Compare(a.Name, b.Name) })
	for _, ca := range needs.CAs {
		w.CAs = append(w.CAs, externalCAView(v, ca))
	}
	for _, k := range needs.Keys {
		shared := k.Version.Shared
		key := wire.EscrowedKey{Key: string(k.Version.Key), Version: k.Version.Number, KID: shared.KID, EscrowKeySHA256: shared.EscrowKeyHash(), Lacking: []lifecycle.NodeID{}}
		for _, n := range k.Lacking {
			key.Lacking = append(key.Lacking, n.ID)
		}
		w.Keys = append(w.Keys, key)
	}
	for _, crl := range v.ParentCRLs() {
		w.ParentCRLs = append(w.ParentCRLs, crl.DER)
	}
	return w, nil
}

func externalCAView(v *state.View, ca health.ExternalCA) wire.ExternalCA {
	i := ca.Instance
	w := wire.ExternalCA{Issuer: string(i.Key), Version: i.Version, KID: i.KID, PublicKey: i.SPKI, NeedsCertificate: ca.NeedsCertificate,
		Validity: v.Issuer(i.Key).CAValidity, Holders: []string{}, Provenance: ca.Version.Provenance()}
	if shared := ca.Version.Shared; shared != nil {
		w.EscrowKeySHA256 = shared.EscrowKeyHash()
	}
	if ca.Certificate != nil {
		w.Certificate = ca.Certificate.DER
		if above := ca.Certificate.Above; len(above) > 0 {
			w.Root = above[len(above)-1]
		}
	}
	for _, held := range v.Holders(i.Key, i.Version) {
		if held.KID == i.KID && held.MayIntroduce(ca.Version) {
			w.Holders = append(w.Holders, nodeName(v, held.Node))
		}
	}
	slices.Sort(w.Holders)
	if r := ca.Revocation; r != nil {
		w.Revocation = &wire.ExternalCARevocation{At: wire.Time(r.At), Reason: r.Reason}
	}
	return w
}
