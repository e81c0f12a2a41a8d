package wire

// MaxHeaderBytes is a header size that the servers of every release accept.
//
// Deprecated: Use [MaxRequestHeaderBytes].
const MaxHeaderBytes = 8 << 10

// MaxTokenBytes is a JWS size that the servers of every release accept.
//
// Deprecated: Use [MaxCompactJWSBytes].
const MaxTokenBytes = 16 << 10

// MaxJWSBytes fits every JWS that Chancery signs with an algorithm other than ML-DSA.
//
// Deprecated: Use [MaxCompactJWSBytes].
const MaxJWSBytes = 68 << 10
