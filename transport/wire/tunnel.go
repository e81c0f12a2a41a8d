package wire

const (
	// PathTunnel upgrades an HTTP/1.1 connection to TunnelProtocol: a byte stream to the API port
	// of the member whose advertised address is QueryTo.
	PathTunnel     = "/v1/tunnel"
	QueryTo        = "to"
	TunnelProtocol = "chancery-tunnel"

	// HeaderSigners may accompany InstanceNotHere or KeystoreUnavailable.
	// It lists the API addresses of the nodes that can sign with the key, separated by commas.
	HeaderSigners = "Chancery-Signers"

	// HeaderConnected may accompany NotLeader, IsStale, Behind or a redirect. It lists the API addresses of the nodes that
	// this node reaches and that are in contact with a quorum, separated by commas.
	HeaderConnected = "Chancery-Connected"
)
