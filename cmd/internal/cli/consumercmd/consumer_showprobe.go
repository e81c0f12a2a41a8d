package consumercmd

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// addProbeResults adds the result of a machine's probe, and that of each endpoint. A terminal omits the
// former if it would only repeat the latter.
func addProbeResults(v *output.View, i wire.ConsumerInstance, terminal bool) {
	if !terminal || len(i.Endpoints) == 0 {
		v.AddField("  probe", i.Probe)
	}
	for _, e := range i.Endpoints {
		v.AddField("  endpoint", e.Target+": "+e.Result)
	}
}

// failedProbesText returns the format for ConsumerKey.FailedProbes. Piped output keeps its released words.
func failedProbesText(terminal bool) string {
	if terminal {
		return "%d accepted something revoked or forged, or cannot tell"
	}
	return "%d accepted a sample or are inconclusive"
}
