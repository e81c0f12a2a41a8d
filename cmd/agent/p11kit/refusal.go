package p11kit

import (
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/transport/wire"
)

// functionNames are the PKCS #11 functions in the order of their protocol numbers, from 1.
var functionNames = []string{"Initialize", "Finalize", "GetInfo", "GetSlotList", "GetSlotInfo", "GetTokenInfo", "GetMechanismList", "GetMechanismInfo",
	"InitToken", "OpenSession", "CloseSession", "CloseAllSessions", "GetSessionInfo", "InitPIN", "SetPIN", "GetOperationState", "SetOperationState",
	"Login", "Logout", "CreateObject", "CopyObject", "DestroyObject", "GetObjectSize", "GetAttributeValue", "SetAttributeValue", "FindObjectsInit",
	"FindObjects", "FindObjectsFinal", "EncryptInit", "Encrypt", "EncryptUpdate", "EncryptFinal", "DecryptInit", "Decrypt", "DecryptUpdate",
	"DecryptFinal", "DigestInit", "Digest", "DigestUpdate", "DigestKey", "DigestFinal", "SignInit", "Sign", "SignUpdate", "SignFinal"}

func functionName(number uint32) string {
	if number == 0 || number > uint32(len(functionNames)) {
		return fmt.Sprintf("number %d", number)
	}
	return "C_" + functionNames[number-1]
}

var resultNames = map[uint64]string{
	ckrSlotInvalid:          "CKR_SLOT_ID_INVALID",
	ckrFunctionFailed:       "CKR_FUNCTION_FAILED",
	ckrArgumentsBad:         "CKR_ARGUMENTS_BAD",
	ckrDataLenRange:         "CKR_DATA_LEN_RANGE",
	ckrDeviceError:          "CKR_DEVICE_ERROR",
	ckrFunctionNotSupported: "CKR_FUNCTION_NOT_SUPPORTED",
	ckrHandleInvalid:        "CKR_KEY_HANDLE_INVALID",
	ckrMechanism:            "CKR_MECHANISM_INVALID",
	ckrObjectInvalid:        "CKR_OBJECT_HANDLE_INVALID",
	ckrNotInitialized:       "CKR_OPERATION_NOT_INITIALIZED",
	ckrSessionInvalid:       "CKR_SESSION_HANDLE_INVALID",
}

// refuse returns rv and keeps the cause for the log, because the client only learns rv.
func (c *conn) refuse(rv uint64, cause error) uint64 {
	c.cause = cause
	return rv
}

// logRefusal writes one line for a call that failed with rv.
func (c *conn) logRefusal(function uint32, rv uint64) {
	attrs := []any{"function", functionName(function), "result", resultNames[rv]}
	if c.cause != nil {
		attrs = append(attrs, "err", c.cause)
	}
	if e, ok := errors.AsType[*wire.Error](c.cause); ok && e.Hint != "" {
		attrs = append(attrs, "hint", e.Hint)
	}
	c.log.Error("refused a PKCS#11 call", attrs...)
	c.cause = nil
}
