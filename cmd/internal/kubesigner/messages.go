package kubesigner

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The methods and field numbers are those of k8s.io/externaljwt/apis/v1/api.proto.
const (
	signPath      = "/v1.ExternalJWTSigner/Sign"
	fetchKeysPath = "/v1.ExternalJWTSigner/FetchKeys"
	metadataPath  = "/v1.ExternalJWTSigner/Metadata"
)

// refreshHintSeconds is how often kube-apiserver fetches the keys, and so how long it may miss a revocation.
const refreshHintSeconds = 1

// request is a SignJWTRequest. The requests of the other methods have no fields.
type request struct {
	claims string // in base64url
}

// decodeRequest skips unknown fields, which a later Kubernetes may add.
func decodeRequest(message []byte) (request, error) {
	var req request
	for len(message) > 0 {
		number, wireType, size := protowire.ConsumeField(message)
		if size < 0 {
			return request{}, fmt.Errorf("the request is malformed: %w", protowire.ParseError(size))
		}
		if number == 1 {
			if wireType != protowire.BytesType {
				return request{}, errors.New("the request is malformed: its claims are not a string")
			}
			_, _, tagSize := protowire.ConsumeTag(message)
			req.claims, _ = protowire.ConsumeString(message[tagSize:]) // ConsumeField has checked it
		}
		message = message[size:]
	}
	return req, nil
}

func encodeSignResponse(header, signature string) []byte {
	message := appendBytes(nil, 1, []byte(header))
	return appendBytes(message, 2, []byte(signature))
}

func encodeFetchKeysResponse(set keySet) []byte {
	var message []byte
	for _, key := range set.keys {
		entry := appendBytes(nil, 1, []byte(key.kid))
		entry = appendBytes(entry, 2, key.spki)
		message = appendBytes(message, 1, entry)
	}
	timestamp := appendInt(nil, 1, set.changedAt.Unix())
	timestamp = appendInt(timestamp, 2, int64(set.changedAt.Nanosecond()))
	message = appendBytes(message, 2, timestamp)
	return appendInt(message, 3, refreshHintSeconds)
}

func encodeMetadataResponse(maxTTL lifecycle.Milliseconds) []byte {
	return appendInt(nil, 1, int64(maxTTL/lifecycle.Second))
}

func appendBytes(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

func appendInt(message []byte, number protowire.Number, value int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(message, number, protowire.VarintType), uint64(value))
}
