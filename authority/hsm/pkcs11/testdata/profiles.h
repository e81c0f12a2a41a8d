/* Device profiles: a layer between the faults and SoftHSM that offers the mechanisms of one
 * device, and refuses what that device refuses. The profile is the first of these files that
 * exists in $CHANCERY_FAULT_DIR when the module is loaded. No profile was compared with hardware.
 * Each hides SoftHSM as the token's manufacturer, which the driver would treat specially.
 *
 * luna7: a Thales Luna 7 partition in cloning mode, which is the default. Sources: the Luna SDK
 * reference ("Supported Mechanisms"), "Configuring the Partition for Cloning or Export of Private
 * Keys", and users' reports on unwrap templates.
 *   - RFC 5649 has a vendor's number, and CKM_AES_KEY_WRAP_PAD is another format.
 *   - No private key can be wrapped, and secret keys must be sensitive.
 *   - C_UnwrapKey rejects CKA_EC_PARAMS, and needs CKA_VALUE_LEN for an AES key. The latter is
 *     reported for AES key wrap, and assumed for OAEP.
 *
 * cloudhsm5: AWS CloudHSM with Client SDK 5. Source: the PKCS #11 library's pages on mechanisms,
 * key types, API operations and attributes in the AWS CloudHSM User Guide.
 *   - RFC 5649 has a vendor's number, and CKM_RSA_AES_KEY_WRAP is offered.
 *   - There are no data objects and no C_SetAttributeValue. The guide does not say how a search
 *     for data objects ends, so it fails here.
 *   - Templates and C_GetAttributeValue reject attributes that a key type does not have.
 *   - Every use of a key is denied by default, and handles belong to one session.
 *
 * yubihsm2: a YubiHSM 2 with firmware 2.4. Source: pkcs11/ in Yubico/yubihsm-shell at 428bfdd.
 *   - Only CKM_RSA_AES_KEY_WRAP unwraps. It needs the key's curve or size, ignores CKA_TOKEN,
 *     CKA_ID and CKA_LABEL, and reports a bad envelope as a device error.
 *   - There are no session keys and no private data objects. An HMAC key has the type of its hash.
 *   - A public object is a view of the private one. It cannot be created or destroyed, a search
 *     finds it by the private object's CKA_ID, and an RSA key that unwraps has none.
 */

enum { NONE, LUNA, CLOUDHSM, YUBIHSM };

enum {
	CKA_CLASS = 0, CKA_TOKEN = 1, CKA_PRIVATE = 2, CKA_LABEL = 3, CKA_APPLICATION = 0x10,
	CKA_VALUE = 0x11, CKA_KEY_TYPE = 0x100, CKA_SUBJECT = 0x101, CKA_ID = 0x102,
	CKA_SENSITIVE = 0x103, CKA_ENCRYPT = 0x104, CKA_DECRYPT = 0x105, CKA_WRAP = 0x106,
	CKA_UNWRAP = 0x107, CKA_SIGN = 0x108, CKA_SIGN_RECOVER = 0x109, CKA_VERIFY_RECOVER = 0x10b,
	CKA_DERIVE = 0x10c, CKA_MODULUS = 0x120, CKA_MODULUS_BITS = 0x121, CKA_PUBLIC_EXPONENT = 0x122,
	CKA_VALUE_LEN = 0x161, CKA_EXTRACTABLE = 0x162, CKA_MODIFIABLE = 0x170, CKA_COPYABLE = 0x171,
	CKA_EC_PARAMS = 0x180, CKA_EC_POINT = 0x181, CKA_ALWAYS_AUTHENTICATE = 0x202,

	CKO_DATA = 0, CKO_PUBLIC_KEY = 2, CKO_PRIVATE_KEY = 3, CKO_SECRET_KEY = 4,
	CKK_RSA = 0, CKK_EC = 3, CKK_GENERIC_SECRET = 0x10, CKK_AES = 0x1f, CKK_SHA256_HMAC = 0x2b,

	CKM_RSA_PKCS_KEY_PAIR_GEN = 0, CKM_RSA_PKCS = 1, CKM_RSA_PKCS_OAEP = 9, CKM_RSA_PKCS_PSS = 0xd,
	CKM_SHA256_HMAC = 0x251, CKM_GENERIC_SECRET_KEY_GEN = 0x350, CKM_EC_KEY_PAIR_GEN = 0x1040,
	CKM_ECDSA = 0x1041, CKM_RSA_AES_KEY_WRAP = 0x1054, CKM_AES_KEY_GEN = 0x1080,
	CKM_AES_KEY_WRAP = 0x2109, CKM_AES_KEY_WRAP_PAD = 0x210a, CKM_AES_KEY_WRAP_KWP = 0x210b,
	CKF_WRAP_UNWRAP = 0x60000,

	CKR_ATTRIBUTE_TYPE_INVALID = 0x12, CKR_ATTRIBUTE_VALUE_INVALID = 0x13, CKR_DATA_INVALID = 0x20,
	CKR_DEVICE_ERROR = 0x30, CKR_FUNCTION_NOT_SUPPORTED = 0x54, CKR_KEY_NOT_WRAPPABLE = 0x69,
	CKR_MECHANISM_INVALID = 0x70, CKR_TEMPLATE_INCONSISTENT = 0xd1,
	CKR_TEMPLATE_INCOMPLETE = 0xd0, CKR_WRAPPED_KEY_LEN_RANGE = 0x112,
};

struct mechanism { word type; void *parameter; word size; };
struct rsa_aes_params { word aes_bits; void *oaep; };

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define ABSENT ((word)-1)
#define W(pointer) ((word)(pointer))

static int profile;
static struct list profiled, *soft;
static unsigned char on = 1, off = 0;

#define SOFT_(i, a, b, c, d, e, f, g, h, ...) soft->call[i](W(a), W(b), W(c), W(d), W(e), W(f), W(g), W(h))
#define SOFT(...) SOFT_(__VA_ARGS__, 0, 0, 0, 0, 0, 0, 0, 0)

/* The mechanisms that the driver can use, and the one of SoftHSM that implements each. */
static const struct offer { int profile; word listed, soft; int wraps; } offers[] = {
	{NONE, CKM_RSA_PKCS_KEY_PAIR_GEN, CKM_RSA_PKCS_KEY_PAIR_GEN}, /* NONE: on every device */
	{NONE, CKM_RSA_PKCS, CKM_RSA_PKCS},
	{NONE, CKM_RSA_PKCS_PSS, CKM_RSA_PKCS_PSS},
	{NONE, CKM_EC_KEY_PAIR_GEN, CKM_EC_KEY_PAIR_GEN},
	{NONE, CKM_ECDSA, CKM_ECDSA},
	{NONE, CKM_AES_KEY_GEN, CKM_AES_KEY_GEN},
	{NONE, CKM_GENERIC_SECRET_KEY_GEN, CKM_GENERIC_SECRET_KEY_GEN},
	{NONE, CKM_SHA256_HMAC, CKM_SHA256_HMAC},
	{LUNA, CKM_RSA_PKCS_OAEP, CKM_RSA_PKCS_OAEP, 1},
	{LUNA, CKM_AES_KEY_WRAP_PAD, CKM_AES_KEY_WRAP, 1},
	{LUNA, 0x80000171, CKM_AES_KEY_WRAP_PAD, 1}, /* CKM_AES_KWP */
	{CLOUDHSM, CKM_RSA_PKCS_OAEP, CKM_RSA_PKCS_OAEP, 1},
	{CLOUDHSM, CKM_RSA_AES_KEY_WRAP, CKM_RSA_PKCS_OAEP, 1},
	{CLOUDHSM, 0x8000216f, CKM_AES_KEY_WRAP_PAD, 1}, /* CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD */
	{YUBIHSM, CKM_RSA_PKCS_OAEP, CKM_RSA_PKCS_OAEP},
	{YUBIHSM, CKM_AES_KEY_WRAP_KWP, CKM_AES_KEY_WRAP_PAD},
	{YUBIHSM, CKM_RSA_AES_KEY_WRAP, CKM_RSA_PKCS_OAEP, 1},
};

static const struct offer *offered(word mechanism)
{
	for (word i = 0; i < COUNT(offers); i++)
		if (offers[i].listed == mechanism && (offers[i].profile == NONE || offers[i].profile == profile))
			return &offers[i];
	return NULL;
}

/* A template is a caller's attributes, copied so that they can be edited. */
struct template { struct attribute at[32]; word n; };

static struct template copy(word attributes, word n)
{
	struct template t = {.n = n};
	if (n > COUNT(t.at) - 8)
		abort();
	if (n > 0)
		memcpy(t.at, (void *)attributes, n * sizeof *t.at);
	return t;
}

static struct attribute *lookup(struct template *t, word type)
{
	for (word i = 0; i < t->n; i++)
		if (t->at[i].type == type)
			return &t->at[i];
	return NULL;
}

/* value returns a CK_BBOOL or CK_ULONG attribute, or ABSENT. */
static word value(struct template *t, word type)
{
	struct attribute *a = lookup(t, type);
	return !a ? ABSENT : a->size == 1 ? *(unsigned char *)a->value : *(word *)a->value;
}

static void drop(struct template *t, word type)
{
	struct attribute *a = lookup(t, type);
	if (a)
		*a = t->at[--t->n];
}

static void put(struct template *t, word type, void *content, word size)
{
	drop(t, type);
	t->at[t->n++] = (struct attribute){type, content, size};
}

/* read_bytes returns the length of an attribute of an object, or 0. */
static word read_bytes(word session, word object, word type, void *out, word size)
{
	struct attribute a = {type, out, size};
	return SOFT(GET_ATTRIBUTE_VALUE, session, object, &a, 1) == 0 ? a.size : 0;
}

static word read_word(word session, word object, word type)
{
	word n;
	return read_bytes(session, object, type, &n, sizeof n) ? n : ABSENT;
}

/* deny_uses makes false the default for the uses of a private key. SoftHSM's is true. */
static void deny_uses(struct template *t)
{
	static const word uses[] = {CKA_SIGN, CKA_SIGN_RECOVER, CKA_DECRYPT, CKA_UNWRAP, CKA_DERIVE};
	for (word i = 0; i < COUNT(uses); i++)
		if (!lookup(t, uses[i]))
			put(t, uses[i], &off, 1);
}

/* cloudhsm_lacks reports whether an existing key of this type has no such attribute. */
static int cloudhsm_lacks(word key_type, word attribute)
{
	switch (attribute) {
	case CKA_COPYABLE: case CKA_ALWAYS_AUTHENTICATE: case CKA_APPLICATION:
		return 1;
	case CKA_ENCRYPT: case CKA_DECRYPT: case CKA_WRAP: case CKA_UNWRAP:
		return key_type == CKK_EC || key_type == CKK_GENERIC_SECRET;
	}
	return 0;
}

/* admit returns the device's error for the template of a new object, or 0. */
static word admit(int function, word class, word key_type, struct template *t)
{
	int pair = function == GENERATE_KEY_PAIR;
	switch (profile) {
	case LUNA:
		if (function == UNWRAP_KEY && lookup(t, CKA_EC_PARAMS))
			return CKR_ATTRIBUTE_TYPE_INVALID;
		if (function == UNWRAP_KEY && key_type == CKK_AES) {
			if (value(t, CKA_VALUE_LEN) != 32)
				return CKR_TEMPLATE_INCOMPLETE;
			drop(t, CKA_VALUE_LEN);
		}
		if (class >= CKO_PRIVATE_KEY && (value(t, CKA_SENSITIVE) == 0 || value(t, CKA_PRIVATE) == 0))
			return CKR_TEMPLATE_INCONSISTENT;
		break;
	case CLOUDHSM:
		if (class == CKO_DATA || value(t, CKA_PRIVATE) == 0 || value(t, CKA_MODIFIABLE) == 0)
			return CKR_ATTRIBUTE_VALUE_INVALID;
		for (word i = 0; i < t->n; i++) {
			word type = t->at[i].type;
			if (type == CKA_SIGN_RECOVER || type == CKA_VERIFY_RECOVER)
				return CKR_ATTRIBUTE_TYPE_INVALID;
			if (function == UNWRAP_KEY && (type == CKA_EC_PARAMS || type == CKA_MODULUS_BITS || type == CKA_VALUE_LEN))
				return CKR_ATTRIBUTE_TYPE_INVALID;
			if (cloudhsm_lacks(key_type, type) && !(pair && type >= CKA_ENCRYPT && type <= CKA_UNWRAP))
				return CKR_ATTRIBUTE_TYPE_INVALID;
		}
		if (class == CKO_PRIVATE_KEY)
			deny_uses(t);
		break;
	case YUBIHSM:
		if (class == CKO_DATA)
			return value(t, CKA_PRIVATE) == 1 ? CKR_ATTRIBUTE_VALUE_INVALID : 0;
		if (class == CKO_PUBLIC_KEY && !pair)
			return value(t, CKA_WRAP) == 1 ? CKR_DATA_INVALID : CKR_ATTRIBUTE_VALUE_INVALID;
		if (class != CKO_PUBLIC_KEY && function != UNWRAP_KEY && value(t, CKA_TOKEN) == 0)
			return CKR_ATTRIBUTE_VALUE_INVALID;
		if (class == CKO_PRIVATE_KEY)
			deny_uses(t);
		if (class == CKO_SECRET_KEY && key_type == CKK_GENERIC_SECRET)
			return CKR_ATTRIBUTE_VALUE_INVALID;
		if (key_type == CKK_SHA256_HMAC) {
			static word generic = CKK_GENERIC_SECRET, length = 32;
			if (lookup(t, CKA_VALUE_LEN))
				return CKR_ATTRIBUTE_TYPE_INVALID;
			put(t, CKA_KEY_TYPE, &generic, sizeof generic);
			put(t, CKA_VALUE_LEN, &length, sizeof length);
		}
	}
	return 0;
}

static word device_GetMechanismList(ARGS)
{
	word n = 0;
	for (word i = 0; i < COUNT(offers); i++)
		if (offered(offers[i].listed) == &offers[i]) {
			if (b)
				((word *)b)[n] = offers[i].listed;
			n++;
		}
	*(word *)c = n;
	return 0;
}

static word device_GetMechanismInfo(ARGS)
{
	const struct offer *o = offered(b);
	word rv = o ? SOFT(GET_MECHANISM_INFO, a, o->soft, c) : CKR_MECHANISM_INVALID, *flags = (word *)c + 2;
	if (rv == 0)
		*flags = o->wraps ? *flags | CKF_WRAP_UNWRAP : *flags & ~CKF_WRAP_UNWRAP;
	return rv;
}

static word device_FindObjectsInit(ARGS)
{
	struct template t = copy(b, c);
	if (profile == CLOUDHSM && value(&t, CKA_CLASS) == CKO_DATA)
		return CKR_ATTRIBUTE_VALUE_INVALID;
	return SOFT(FIND_OBJECTS_INIT, a, b, c);
}

static word device_CreateObject(ARGS)
{
	struct template t = copy(b, c);
	word rv = admit(CREATE_OBJECT, value(&t, CKA_CLASS), value(&t, CKA_KEY_TYPE), &t);
	return rv ? rv : SOFT(CREATE_OBJECT, a, t.at, t.n, d);
}

static word device_GenerateKey(ARGS)
{
	struct template t = copy(c, d);
	word rv = admit(GENERATE_KEY, CKO_SECRET_KEY, value(&t, CKA_KEY_TYPE), &t);
	return rv ? rv : SOFT(GENERATE_KEY, a, b, t.at, t.n, e);
}

static word device_GenerateKeyPair(ARGS)
{
	struct template public = copy(c, d), private = copy(e, f);
	word rv, key_type = ((struct mechanism *)b)->type == CKM_EC_KEY_PAIR_GEN ? CKK_EC : CKK_RSA;
	if ((rv = admit(GENERATE_KEY_PAIR, CKO_PUBLIC_KEY, key_type, &public)) ||
	    (rv = admit(GENERATE_KEY_PAIR, CKO_PRIVATE_KEY, key_type, &private)) ||
	    (rv = SOFT(GENERATE_KEY_PAIR, a, b, public.at, public.n, private.at, private.n, g, h)))
		return rv;
	if (profile == YUBIHSM && value(&private, CKA_UNWRAP) == 1)
		return SOFT(DESTROY_OBJECT, a, *(word *)g);
	return 0;
}

/* On a YubiHSM 2, the public object in SoftHSM always has the private one's CKA_ID. If it should
 * show another, that is in its CKA_SUBJECT. */
static word yubihsm_public(word session, word private)
{
	unsigned char id[256];
	word class = CKO_PUBLIC_KEY, public = 0, n = 0, size = read_bytes(session, private, CKA_ID, id, sizeof id);
	struct attribute t[] = {{CKA_CLASS, &class, sizeof class}, {CKA_ID, id, size}};
	if (SOFT(FIND_OBJECTS_INIT, session, t, 2) != 0)
		return 0;
	SOFT(FIND_OBJECTS, session, &public, 1, &n);
	SOFT(FIND_OBJECTS_FINAL, session);
	return n ? public : 0;
}

static word device_GetAttributeValue(ARGS)
{
	struct attribute *t = (struct attribute *)c;
	word class = read_word(a, b, CKA_CLASS), rv;
	for (word i = 0; profile == CLOUDHSM && i < d; i++)
		if (cloudhsm_lacks(read_word(a, b, CKA_KEY_TYPE), t[i].type))
			return CKR_ATTRIBUTE_TYPE_INVALID;
	if (profile == YUBIHSM && class == CKO_PUBLIC_KEY && d == 1 && t->type == CKA_ID && read_bytes(a, b, CKA_SUBJECT, NULL, 0)) {
		t->type = CKA_SUBJECT;
		rv = SOFT(GET_ATTRIBUTE_VALUE, a, b, c, d);
		t->type = CKA_ID;
		return rv;
	}
	return SOFT(GET_ATTRIBUTE_VALUE, a, b, c, d);
}

static word device_SetAttributeValue(ARGS)
{
	struct template t = copy(c, d);
	struct attribute *id = lookup(&t, CKA_ID);
	word public, rv;
	if (profile == CLOUDHSM || (profile == YUBIHSM && t.n != (word)!!id + !!lookup(&t, CKA_LABEL)))
		return CKR_FUNCTION_NOT_SUPPORTED;
	if (profile == YUBIHSM && id) {
		if (read_word(a, b, CKA_CLASS) == CKO_PUBLIC_KEY)
			id->type = CKA_SUBJECT;
		else if ((public = yubihsm_public(a, b)) && (rv = SOFT(SET_ATTRIBUTE_VALUE, a, public, id, 1)))
			return rv;
	}
	return SOFT(SET_ATTRIBUTE_VALUE, a, b, t.at, t.n);
}

static word device_DestroyObject(ARGS)
{
	word class = read_word(a, b, CKA_CLASS), public;
	if (profile == YUBIHSM && class == CKO_PUBLIC_KEY)
		return 0;
	if (profile == YUBIHSM && class == CKO_PRIVATE_KEY && (public = yubihsm_public(a, b)))
		SOFT(DESTROY_OBJECT, a, public);
	return SOFT(DESTROY_OBJECT, a, b);
}

/* oaep_of returns the first half of CKM_RSA_AES_KEY_WRAP. Its parameter is NULL if that is invalid. */
static struct mechanism oaep_of(struct mechanism *m)
{
	struct rsa_aes_params *p = m->parameter;
	int valid = p && m->size == sizeof *p && p->aes_bits == 256;
	return (struct mechanism){CKM_RSA_PKCS_OAEP, valid ? p->oaep : NULL, 5 * sizeof(word)};
}

static struct mechanism rfc5649 = {CKM_AES_KEY_WRAP_PAD};

static word wrap_whole(word session, struct mechanism oaep, word wrapping, word key, unsigned char *out, word *size)
{
	struct mechanism generate = {CKM_AES_KEY_GEN};
	word length = 32, aes, first = *size, second, rv;
	struct attribute t[] = {{CKA_VALUE_LEN, &length, sizeof length}, {CKA_WRAP, &on, 1}, {CKA_EXTRACTABLE, &on, 1}};
	if (!out) {
		*size = 4096;
		return 0;
	}
	if ((rv = SOFT(GENERATE_KEY, session, &generate, t, COUNT(t), &aes)))
		return rv;
	if ((rv = SOFT(WRAP_KEY, session, &oaep, wrapping, aes, out, &first)) == 0) {
		second = *size - first;
		rv = SOFT(WRAP_KEY, session, &rfc5649, aes, key, out + first, &second);
		*size = first + second;
	}
	SOFT(DESTROY_OBJECT, session, aes);
	return rv;
}

static word device_WrapKey(ARGS)
{
	struct mechanism m = *(struct mechanism *)b;
	const struct offer *o = offered(m.type);
	if (!o || !o->wraps)
		return CKR_MECHANISM_INVALID;
	if (profile == LUNA && read_word(a, d, CKA_CLASS) == CKO_PRIVATE_KEY)
		return CKR_KEY_NOT_WRAPPABLE;
	if (m.type == CKM_RSA_AES_KEY_WRAP)
		return wrap_whole(a, oaep_of(&m), c, d, (unsigned char *)e, (word *)f);
	m.type = o->soft;
	return SOFT(WRAP_KEY, a, &m, c, d, e, f);
}

static word unwrap_secret(word session, struct mechanism *m, word unwrapping, word in, word size, word key_type, word *out)
{
	word class = CKO_SECRET_KEY;
	struct attribute t[] = {
		{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &key_type, sizeof key_type},
		{CKA_UNWRAP, &on, 1}, {CKA_SENSITIVE, &off, 1}, {CKA_EXTRACTABLE, &on, 1},
	};
	return SOFT(UNWRAP_KEY, session, m, unwrapping, in, size, t, COUNT(t), out);
}

/* yubihsm_unwrap stores a private key under a random ID of two bytes, and creates its public
 * object. It takes an EC point from the end of the PKCS #8 encoding, where Go puts it. */
static word yubihsm_unwrap(word session, word aes, word in, word size, struct template *t, word *out)
{
	unsigned char id[2], first[512], second[128], pkcs8[4096];
	word class = CKO_PUBLIC_KEY, key_type = value(t, CKA_KEY_TYPE), handle, rv;
	struct template public = {.n = 0};
	if (!lookup(t, key_type == CKK_RSA ? CKA_MODULUS_BITS : CKA_EC_PARAMS) || getentropy(id, sizeof id) != 0)
		return CKR_DEVICE_ERROR;
	drop(t, CKA_MODULUS_BITS);
	drop(t, CKA_EC_PARAMS);
	drop(t, CKA_LABEL);
	drop(t, CKA_MODIFIABLE);
	put(t, CKA_ID, id, sizeof id);
	put(t, CKA_TOKEN, &on, 1);
	if ((rv = SOFT(UNWRAP_KEY, session, &rfc5649, aes, in, size, t->at, t->n, out)))
		return rv;
	put(&public, CKA_CLASS, &class, sizeof class);
	put(&public, CKA_KEY_TYPE, &key_type, sizeof key_type);
	put(&public, CKA_TOKEN, &on, 1);
	put(&public, CKA_ID, id, sizeof id);
	put(&public, CKA_SUBJECT, id, sizeof id);
	if (key_type == CKK_RSA) {
		put(&public, CKA_MODULUS, first, read_bytes(session, *out, CKA_MODULUS, first, sizeof first));
		put(&public, CKA_PUBLIC_EXPONENT, second, read_bytes(session, *out, CKA_PUBLIC_EXPONENT, second, sizeof second));
	} else {
		word curve = read_bytes(session, *out, CKA_EC_PARAMS, first, sizeof first), point = curve == 10 ? 65 : 97;
		if ((rv = unwrap_secret(session, &rfc5649, aes, in, size, CKK_GENERIC_SECRET, &handle)))
			return rv;
		size = read_bytes(session, handle, CKA_VALUE, pkcs8, sizeof pkcs8);
		SOFT(DESTROY_OBJECT, session, handle);
		if (size < point)
			abort();
		second[0] = 4; /* OCTET STRING */
		second[1] = point;
		memcpy(second + 2, pkcs8 + size - point, point);
		put(&public, CKA_EC_PARAMS, first, curve);
		put(&public, CKA_EC_POINT, second, point + 2);
	}
	return SOFT(CREATE_OBJECT, session, public.at, public.n, &handle);
}

static word unwrap_whole(word session, struct mechanism oaep, word unwrapping, word in, word size, struct template *t, word *out)
{
	word first = read_bytes(session, unwrapping, CKA_MODULUS, NULL, 0), aes, rv;
	if (size <= first)
		return CKR_WRAPPED_KEY_LEN_RANGE;
	if ((rv = unwrap_secret(session, &oaep, unwrapping, in, first, CKK_AES, &aes)) == 0) {
		if (profile == YUBIHSM)
			rv = yubihsm_unwrap(session, aes, in + first, size - first, t, out);
		else
			rv = SOFT(UNWRAP_KEY, session, &rfc5649, aes, in + first, size - first, t->at, t->n, out);
		SOFT(DESTROY_OBJECT, session, aes);
	}
	return rv && profile == YUBIHSM ? CKR_DEVICE_ERROR : rv;
}

static word device_UnwrapKey(ARGS)
{
	struct mechanism m = *(struct mechanism *)b;
	struct template t = copy(f, g);
	const struct offer *o = offered(m.type);
	word rv = o && o->wraps ? admit(UNWRAP_KEY, value(&t, CKA_CLASS), value(&t, CKA_KEY_TYPE), &t) : CKR_MECHANISM_INVALID;
	if (rv)
		return rv;
	if (m.type == CKM_RSA_AES_KEY_WRAP)
		return unwrap_whole(a, oaep_of(&m), c, d, e, &t, (word *)h);
	m.type = o->soft;
	return SOFT(UNWRAP_KEY, a, &m, c, d, e, t.at, t.n, h);
}

/* with_profile returns the functions of the selected device, which module implements. */
static struct list *with_profile(struct list *module)
{
	word ignored;
	profile = number("", "luna7", &ignored) ? LUNA :
		number("", "cloudhsm5", &ignored) ? CLOUDHSM :
		number("", "yubihsm2", &ignored) ? YUBIHSM : NONE;
	if (profile == NONE)
		return module;
	soft = module;
	profiled = *module;
	profiled.call[GET_MECHANISM_LIST] = device_GetMechanismList;
	profiled.call[GET_MECHANISM_INFO] = device_GetMechanismInfo;
	profiled.call[FIND_OBJECTS_INIT] = device_FindObjectsInit;
	profiled.call[CREATE_OBJECT] = device_CreateObject;
	profiled.call[DESTROY_OBJECT] = device_DestroyObject;
	profiled.call[GET_ATTRIBUTE_VALUE] = device_GetAttributeValue;
	profiled.call[SET_ATTRIBUTE_VALUE] = device_SetAttributeValue;
	profiled.call[GENERATE_KEY] = device_GenerateKey;
	profiled.call[GENERATE_KEY_PAIR] = device_GenerateKeyPair;
	profiled.call[WRAP_KEY] = device_WrapKey;
	profiled.call[UNWRAP_KEY] = device_UnwrapKey;
	return &profiled;
}
