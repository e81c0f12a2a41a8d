/* A PKCS#11 module that passes every call on to another one and misbehaves on
 * request. Tests drive it through files in $CHANCERY_FAULT_DIR:
 *
 *   hang.<call>   the call does not return while the file exists
 *   once.<call>   the next call returns the code in the file, which is removed
 *   rv.<call>     each call returns the code in the file
 *   slow.<call>   each call takes so many milliseconds longer
 *   crash.<call>  the next call ends the process, as a fault in the module would
 *   swap          C_SignInit takes the key that was used before, if there was another
 *   corrupt       C_Sign flips a bit of each signature
 *   flags         number added to the flags of C_GetTokenInfo
 *   unflags       number taken off them
 *   sessions      number of read-write sessions that C_GetTokenInfo allows
 *   unreadable    C_GetTokenInfo fails for tokens whose label begins with this character
 *   nomechanism   C_GetMechanismInfo does not know this mechanism
 *   maker         C_GetTokenInfo names another manufacturer than SoftHSM
 *   tpm           C_GetInfo reports the manufacturer of tpm2-pkcs11
 *   state         number that C_GetSessionInfo reports as the session's state
 *   twins         C_GetTokenInfo gives every token the same serial
 *   refuse        C_GenerateKeyPair refuses templates with this attribute type ...
 *   refusal       ... by this code, else by CKR_ATTRIBUTE_TYPE_INVALID
 *   weak          C_GenerateKeyPair makes keys that can be extracted, whatever is asked
 *   shortids      C_GenerateKeyPair keeps two bytes of CKA_ID
 *   ownhandles    a handle is valid only in the session that found the object
 *   writing       C_OpenSession gives read-write sessions only
 *   nosession     C_GenerateKeyPair makes no key that ends with its session
 *   stored        C_GenerateKeyPair stores every key on the token, whatever is asked
 *   deny          C_GetAttributeValue says false for this attribute type
 *   deny2         and for this one
 *   calls         the module appends the names of the logins, ends and message parts it sees,
 *                 and "hang" for each call that starts to hang
 *
 * Codes are decimal. $CHANCERY_FAULT_MODULE is the module behind. profiles.h makes it
 * behave like a particular device. If WITH_ML_DSA is defined, mldsa.h adds ML-DSA instead.
 *
 * The function list is treated as an array: all its entries are function pointers,
 * and all arguments are words, so one signature of eight words serves every call.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

typedef unsigned long word;
typedef word (*entry)(word, word, word, word, word, word, word, word);

enum {
	FINALIZE = 1, GET_INFO = 2, GET_MECHANISM_INFO = 8, GET_ATTRIBUTE_VALUE = 24,
	OPEN_SESSION = 12, GET_SESSION_INFO = 15, LOGIN = 18, DESTROY_OBJECT = 22,
	GET_TOKEN_INFO = 6, FIND_OBJECTS_INIT = 26, FIND_OBJECTS = 27,
	SIGN_INIT = 42, SIGN = 43, SIGN_UPDATE = 44, GENERATE_KEY_PAIR = 59,
	CREATE_OBJECT = 20, WRAP_KEY = 60, UNWRAP_KEY = 61, ENTRIES = 68,
	GET_MECHANISM_LIST = 7, SET_ATTRIBUTE_VALUE = 25, FIND_OBJECTS_FINAL = 28, GENERATE_KEY = 58,
};

struct list {
	unsigned char version[2];
	entry call[ENTRIES];
};

struct attribute { word type; void *value; word size; };

static struct list ours, *theirs;
static char dir[4096];

static void path(char *out, size_t size, const char *kind, const char *name)
{
	snprintf(out, size, "%s/%s%s", dir, kind, name);
}

static int number(const char *kind, const char *name, word *n)
{
	char p[4200];
	FILE *f;
	int ok;
	path(p, sizeof p, kind, name);
	f = fopen(p, "r");
	if (!f)
		return 0;
	ok = fscanf(f, "%lu", n) == 1;
	fclose(f);
	return ok;
}

static void note(const char *name)
{
	char p[4200];
	FILE *out;
	path(p, sizeof p, "", "calls");
	out = fopen(p, "a");
	if (out) {
		fprintf(out, "%s\n", name);
		fclose(out);
	}
}

/* misbehave returns 1 when the call must return *rv instead of being made. */
static int misbehave(const char *name, word *rv)
{
	char p[4200];
	word ms;
	path(p, sizeof p, "hang.", name);
	if (access(p, F_OK) == 0)
		note("hang");
	while (access(p, F_OK) == 0)
		usleep(1000);
	if (number("slow.", name, &ms))
		usleep(ms * 1000);
	path(p, sizeof p, "crash.", name);
	if (unlink(p) == 0)
		abort();
	if (number("once.", name, rv)) {
		path(p, sizeof p, "once.", name);
		if (unlink(p) == 0) /* only one of several threads */
			return 1;
	}
	return number("rv.", name, rv);
}

#define ARGS word a, word b, word c, word d, word e, word f, word g, word h
#define PASS(i) theirs->call[i](a, b, c, d, e, f, g, h)
#define WRAP(name, i) \
	static word name(ARGS) { word rv; return misbehave(#name, &rv) ? rv : PASS(i); }

WRAP(C_FindObjectsInit, FIND_OBJECTS_INIT)
WRAP(C_CreateObject, CREATE_OBJECT)
WRAP(C_SetAttributeValue, SET_ATTRIBUTE_VALUE)

#include "profiles.h"
#ifdef WITH_ML_DSA
#include "mldsa.h"
#endif

static word C_OpenSession(ARGS)
{
	word rv, ignored;
	if (misbehave("C_OpenSession", &rv))
		return rv;
	if (number("", "writing", &ignored) && !(b & 2)) /* CKF_RW_SESSION */
		return 6; /* CKR_FUNCTION_FAILED */
	return PASS(OPEN_SESSION);
}

/* The session stands in the upper half of a handle that is its own. */
static void own(word session, word *handle)
{
	word ignored;
	if (profile == CLOUDHSM || number("", "ownhandles", &ignored))
		*handle |= session << 32;
}

static int owned(word session, word *handle)
{
	word holder = *handle >> 32;
	*handle &= 0xffffffff;
	return holder == 0 || holder == session;
}

static word C_WrapKey(ARGS)
{
	word rv;
	if (misbehave("C_WrapKey", &rv))
		return rv;
	if (!owned(a, &c) || !owned(a, &d))
		return 0x60; /* CKR_KEY_HANDLE_INVALID */
	return PASS(WRAP_KEY);
}

static word C_UnwrapKey(ARGS)
{
	word rv;
	if (misbehave("C_UnwrapKey", &rv))
		return rv;
	if (!owned(a, &c))
		return 0xf0; /* CKR_UNWRAPPING_KEY_HANDLE_INVALID */
	return PASS(UNWRAP_KEY);
}

static word C_FindObjects(ARGS)
{
	word rv, i;
	if (misbehave("C_FindObjects", &rv))
		return rv;
	rv = PASS(FIND_OBJECTS);
	for (i = 0; rv == 0 && i < *(word *)d; i++)
		own(a, &((word *)b)[i]);
	return rv;
}

static word C_DestroyObject(ARGS)
{
	word rv;
	if (misbehave("C_DestroyObject", &rv))
		return rv;
	if (!owned(a, &b))
		return 0x82; /* CKR_OBJECT_HANDLE_INVALID */
	return PASS(DESTROY_OBJECT);
}

/* A handle that has come to mean another key, as after a token was replaced. */
static word C_SignInit(ARGS)
{
	static word last, before; /* torn between threads they still name some key */
	word rv, ignored;
	if (misbehave("C_SignInit", &rv))
		return rv;
	if (!owned(a, &c))
		return 0x60; /* CKR_KEY_HANDLE_INVALID */
	if (c != last) {
		before = last;
		last = c;
	}
	if (before && number("", "swap", &ignored))
		c = before;
	return PASS(SIGN_INIT);
}

static word C_Finalize(ARGS)
{
	note("C_Finalize");
	return PASS(FINALIZE);
}

static word C_GetInfo(ARGS)
{
	word rv = PASS(GET_INFO), ignored;
	if (rv == 0 && number("", "tpm", &ignored))
		memcpy((char *)a + 2, "tpm2-software", 13); /* manufacturerID follows the version */
	return rv;
}

static word C_GetMechanismInfo(ARGS)
{
	word mechanism;
	if (number("", "nomechanism", &mechanism) && mechanism == b)
		return 0x70; /* CKR_MECHANISM_INVALID */
	return PASS(GET_MECHANISM_INFO);
}

static word C_GetAttributeValue(ARGS)
{
	struct attribute *t = (struct attribute *)c;
	word rv, denied = 0, denied2 = 0, i;
	if (!owned(a, &b))
		return 0x82; /* CKR_OBJECT_HANDLE_INVALID */
	rv = PASS(GET_ATTRIBUTE_VALUE);
	if (rv != 0 || (!number("", "deny", &denied) & !number("", "deny2", &denied2)))
		return rv;
	for (i = 0; i < d; i++)
		if (t[i].value && t[i].size == 1 && (t[i].type == denied || t[i].type == denied2))
			*(unsigned char *)t[i].value = 0;
	return rv;
}

static word C_Login(ARGS)
{
	word rv;
	note("C_Login");
	return misbehave("C_Login", &rv) ? rv : PASS(LOGIN);
}

static word C_GetTokenInfo(ARGS)
{
	word rv, flags, ignored, sessions, initial;
	if (misbehave("C_GetTokenInfo", &rv))
		return rv;
	rv = PASS(GET_TOKEN_INFO);
	if (rv == 0 && number("", "unreadable", &initial) && *(char *)b == (char)initial)
		return 0xe1; /* CKR_TOKEN_NOT_RECOGNIZED */
	/* label 32, manufacturer 32, model 16, serial 16, then flags */
	if (rv == 0 && number("", "flags", &flags))
		*(word *)((char *)b + 96) |= flags;
	if (rv == 0 && number("", "unflags", &flags))
		*(word *)((char *)b + 96) &= ~flags;
	if (rv == 0 && number("", "sessions", &sessions)) /* ulMaxRwSessionCount */
		*(word *)((char *)b + 120) = sessions;
	if (rv == 0 && (profile != NONE || number("", "maker", &ignored)))
		memset((char *)b + 32, 'x', 32);
	if (rv == 0 && number("", "twins", &ignored))
		memset((char *)b + 80, '0', 16);
	return rv;
}

static word C_GetSessionInfo(ARGS)
{
	word rv = PASS(GET_SESSION_INFO), state;
	if (rv == 0 && number("", "state", &state))
		((word *)b)[1] = state;
	return rv;
}

static word C_Sign(ARGS)
{
	word rv, ignored;
	if (misbehave("C_Sign", &rv))
		return rv;
	rv = PASS(SIGN);
	if (rv == 0 && d && number("", "corrupt", &ignored))
		((unsigned char *)d)[0] ^= 1;
	return rv;
}

static word C_SignUpdate(ARGS)
{
	word rv;
	note("C_SignUpdate");
	return misbehave("C_SignUpdate", &rv) ? rv : PASS(SIGN_UPDATE);
}

static word C_GenerateKeyPair(ARGS)
{
	static unsigned char yes = 1, no = 0;
	struct attribute *private = (struct attribute *)e;
	word rv, type, i, ignored, refusal = 0x12; /* CKR_ATTRIBUTE_TYPE_INVALID */
	if (misbehave("C_GenerateKeyPair", &rv))
		return rv;
	number("", "refusal", &refusal);
	if (number("", "refuse", &type))
		for (i = 0; i < f; i++)
			if (private[i].type == type)
				return refusal;
	if (number("", "nosession", &ignored))
		for (i = 0; i < f; i++)
			if (private[i].type == 1 && !*(unsigned char *)private[i].value) /* CKA_TOKEN */
				return 0x13; /* CKR_ATTRIBUTE_VALUE_INVALID */
	if (number("", "stored", &ignored)) {
		for (i = 0; i < f; i++)
			if (private[i].type == 1) /* CKA_TOKEN */
				private[i].value = &yes;
		for (i = 0; i < d; i++)
			if (((struct attribute *)c)[i].type == 1)
				((struct attribute *)c)[i].value = &yes;
	}
	if (number("", "weak", &ignored))
		for (i = 0; i < f; i++) {
			if (private[i].type == 0x103) /* CKA_SENSITIVE */
				private[i].value = &no;
			if (private[i].type == 0x162) /* CKA_EXTRACTABLE */
				private[i].value = &yes;
		}
	if (number("", "shortids", &ignored)) {
		for (i = 0; i < f; i++)
			if (private[i].type == 0x102) /* CKA_ID */
				private[i].size = 2;
		for (i = 0; i < d; i++)
			if (((struct attribute *)c)[i].type == 0x102)
				((struct attribute *)c)[i].size = 2;
	}
	rv = PASS(GENERATE_KEY_PAIR);
	if (rv == 0) {
		own(a, (word *)g);
		own(a, (word *)h);
	}
	return rv;
}

word C_GetFunctionList(struct list **out)
{
	const char *module = getenv("CHANCERY_FAULT_MODULE"), *where = getenv("CHANCERY_FAULT_DIR");
	word (*get)(struct list **);
	void *library;
	if (!module || !where || strlen(where) >= sizeof dir)
		return 5; /* CKR_GENERAL_ERROR */
	strcpy(dir, where);
	library = dlopen(module, RTLD_NOW | RTLD_LOCAL);
	if (!library)
		return 5;
	*(void **)&get = dlsym(library, "C_GetFunctionList");
	if (!get || get(&theirs) != 0)
		return 5;
	theirs = with_profile(theirs);
#ifdef WITH_ML_DSA
	if (profile == NONE)
		theirs = with_mldsa(theirs);
#endif
	ours = *theirs;
	ours.call[SET_ATTRIBUTE_VALUE] = C_SetAttributeValue;
	ours.call[FINALIZE] = C_Finalize;
	ours.call[GET_MECHANISM_INFO] = C_GetMechanismInfo;
	ours.call[GET_ATTRIBUTE_VALUE] = C_GetAttributeValue;
	ours.call[OPEN_SESSION] = C_OpenSession;
	ours.call[GET_SESSION_INFO] = C_GetSessionInfo;
	ours.call[GET_INFO] = C_GetInfo;
	ours.call[LOGIN] = C_Login;
	ours.call[DESTROY_OBJECT] = C_DestroyObject;
	ours.call[GET_TOKEN_INFO] = C_GetTokenInfo;
	ours.call[FIND_OBJECTS_INIT] = C_FindObjectsInit;
	ours.call[FIND_OBJECTS] = C_FindObjects;
	ours.call[SIGN_INIT] = C_SignInit;
	ours.call[SIGN] = C_Sign;
	ours.call[SIGN_UPDATE] = C_SignUpdate;
	ours.call[GENERATE_KEY_PAIR] = C_GenerateKeyPair;
	ours.call[CREATE_OBJECT] = C_CreateObject;
	ours.call[WRAP_KEY] = C_WrapKey;
	ours.call[UNWRAP_KEY] = C_UnwrapKey;
	*out = &ours;
	return 0;
}
