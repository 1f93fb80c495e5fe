package api

// Security describes how a peer's ports are protected.
type Security struct {
	// True if the peer port or the gossip port listens on an address other than loopback.
	Exposed   bool `json:"exposed"`
	PeerTLS   bool `json:"peer_tls"`   // True if the peer port uses mutual TLS.
	GossipKey bool `json:"gossip_key"` // True if gossip is encrypted.
	// Number of gossip keys that the peer accepts. Absent if it has none, or does not report it.
	GossipKeys int `json:"gossip_keys,omitempty"`
	// The same for the CA certificates with which it verifies other peers.
	PeerCAs int `json:"peer_cas,omitempty"`
	// Expiry of the peer certificate in Unix seconds, or 0 if there is none.
	CertificateEnds int64 `json:"certificate_ends"`
	// Expiry of the HTTPS certificate in Unix seconds, or 0 if there is none.
	HTTPCertificateEnds int64 `json:"http_certificate_ends"`
	// Validity period of the peer certificate. Absent if there is none, or if a CA expires first.
	CertificateLifetimeMS int64 `json:"certificate_lifetime_ms,omitempty"`
	// The same for the HTTPS certificate.
	HTTPCertificateLifetimeMS int64 `json:"http_certificate_lifetime_ms,omitempty"`
	// Each certificate that the peer presents.
	Certificates []Certificate `json:"certificates,omitempty"`
	// Certificate, key and token files that cannot be loaded.
	FileErrors []FileError `json:"file_errors,omitempty"`
	// The same for files that the peer's -config file no longer names, so that a restart ends the error.
	SupersededFiles []FileError `json:"superseded_files,omitempty"`
	// The lines of token files that count as one token, but have punctuation that suggests a list, quotes or a heading.
	DoubtfulTokens []TokenLine `json:"doubtful_tokens,omitempty"`
	// What other users of the peer's host can do.
	LocalAccess *LocalAccess `json:"local_access,omitempty"`
}

// These flags name the certificates that a peer presents: to other peers, to HTTPS clients and to nsqds.
const (
	PeerCertificate   = "peer-tls-cert"
	HTTPCertificate   = "http-tls-cert"
	ClientCertificate = "http-client-tls-cert"
)

// Certificate describes a certificate that a peer presents.
type Certificate struct {
	Setting string `json:"setting"` // The flag that names the file, without its leading dash.
	// When the certificate or a CA that it needs expires, in Unix seconds. 0 if the file has not been loaded.
	Ends int64 `json:"ends"`
	// Validity period of the certificate. Absent if a CA expires first.
	LifetimeMS int64 `json:"lifetime_ms,omitempty"`
	// Subject of the CA that expires first. Absent if the certificate itself does.
	ExpiringCA string `json:"expiring_ca,omitempty"`
	// Subject of an expired CA above the issuer. It may be a cross-signature that nobody needs, so ends ignores it.
	DoubtfulCA string `json:"doubtful_ca,omitempty"`
	// The peer's advertised host, if this is the HTTPS certificate and it is not valid for that host.
	MissingHost string `json:"missing_host,omitempty"`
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
	// Why the peer cannot offer its local token. It is absent if it can.
	LocalTokenError string `json:"local_token_error,omitempty"`
	// True if the peer has -admin-token-file.
	AdminTokenFile bool `json:"admin_token_file,omitempty"`
}

// TokenLine is a line of a token file.
type TokenLine struct {
	Setting string `json:"setting"` // The flag that names the file, without its leading dash.
	Line    int    `json:"line"`    // Number of the line, starting at 1.
}

// TokenName identifies a token from a token file without revealing it.
type TokenName struct {
	Fingerprint string `json:"fingerprint"` // The first four hexadecimal digits of the token's SHA-256 hash.
	// The beginning of the comment on the token's line. It is absent if there is none, or if it may contain a token.
	Comment string `json:"comment,omitempty"`
}

func (n TokenName) String() string {
	if n.Comment == "" {
		return n.Fingerprint
	}
	return n.Comment + " (" + n.Fingerprint + ")"
}

// FileError explains why a peer cannot reload a certificate, key or token file.
type FileError struct {
	Setting string `json:"setting"` // The flag that names the file, without its leading dash.
	Error   string `json:"error"`   // Why the file cannot be loaded.
}

func (e FileError) String() string { return "-" + e.Setting + ": " + e.Error }

// IsNeededForReadiness reports whether a peer that starts without the file of this setting is not ready.
func IsNeededForReadiness(setting string) bool { return setting != "admin-token-file" }
