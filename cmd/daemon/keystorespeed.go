package daemon

import (
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/cluster"
)

// keyStoreSpeed returns what this node has measured of its key store.
func (d *Daemon) keyStoreSpeed() health.KeyStoreSpeed {
	signer := d.releasing.Load()
	if signer == nil {
		return health.KeyStoreSpeed{}
	}
	return health.KeyStoreSpeed(signer.Speed())
}

func (d *Daemon) reportKeyStoreSpeed(r *cluster.KeyStoreReport) {
	speed := d.keyStoreSpeed()
	r.SignUS, r.Slow, r.Failing = speed.Signature.Microseconds(), speed.Slow, speed.Failing
}

func reportedKeyStoreSpeed(r cluster.KeyStoreReport) health.KeyStoreSpeed {
	return health.KeyStoreSpeed{Signature: time.Duration(r.SignUS) * time.Microsecond, Slow: r.Slow, Failing: r.Failing}
}
