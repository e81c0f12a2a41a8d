package wire

// MaxHeaderBytes is a header size that the servers of every release accept.
//
// Deprecated: Use [MaxRequestHeaderBytes].
const MaxHeaderBytes = 8 << 10

// MaxTokenBytes is a JWS size that the servers of every release accept.
//
// Deprecated: Use [MaxJWSBytes].
const MaxTokenBytes = 16 << 10
