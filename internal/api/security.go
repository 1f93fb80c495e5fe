package api

// Security describes how a peer's ports are protected.
type Security struct {
	// True if the peer port or the gossip port listens on an address other than loopback.
	Exposed   bool `json:"exposed"`
	PeerTLS   bool `json:"peer_tls"`   // True if the peer port uses mutual TLS.
	GossipKey bool `json:"gossip_key"` // True if gossip is encrypted.
	// Expiry of the peer certificate in Unix seconds, or 0 if there is none.
	CertificateEnds int64 `json:"certificate_ends"`
	// Expiry of the HTTPS certificate in Unix seconds, or 0 if there is none.
	HTTPCertificateEnds int64 `json:"http_certificate_ends"`
	// Validity period of the peer certificate. Absent if there is none, or if a CA expires first.
	CertificateLifetimeMS int64 `json:"certificate_lifetime_ms,omitempty"`
	// The same for the HTTPS certificate.
	HTTPCertificateLifetimeMS int64 `json:"http_certificate_lifetime_ms,omitempty"`
	// Certificate, key and token files that cannot be loaded.
	FileErrors []FileError `json:"file_errors,omitempty"`
	// What other users of the peer's host can do. Peers before 0.6.0 do not report it.
	LocalAccess *LocalAccess `json:"local_access,omitempty"`
}

// LocalAccess describes what gives the users of a peer's host access to it.
type LocalAccess struct {
	// True if -admin-cidr includes a loopback address.
	LoopbackAdmin bool `json:"loopback_admin"`
	// True if the peer listens only on loopback, has no certificate, key or token file, and lets any process on its
	// host join the cluster, as the peers of 'lookupctl dev' do.
	Sandbox bool `json:"sandbox"`
	// The flags, without their leading dash, whose token file has a mode that lets every user read it.
	ReadableTokenFiles []string `json:"readable_token_files,omitempty"`
}

// FileError explains why a peer cannot reload a certificate, key or token file.
type FileError struct {
	Setting string `json:"setting"` // The flag that names the file, without its leading dash.
	Error   string `json:"error"`   // Why the file cannot be loaded.
}

// IsNeededForReadiness reports whether a peer that starts without the file of this setting is not ready.
func IsNeededForReadiness(setting string) bool { return setting != "admin-token-file" }
