/* ML-DSA of PKCS#11 3.2: a layer between the faults and SoftHSM that adds CKM_ML_DSA_KEY_PAIR_GEN
 * and CKM_ML_DSA with OpenSSL 3.5 or later. scripts/test/mldsa-module builds it.
 *
 * SoftHSM stores a P-256 pair in place of each ML-DSA pair, so that it handles templates, searches
 * and protection. Both objects have the parameter set and the seed in CKA_SUBJECT, in plaintext.
 * As in a device, one call takes at most so many bytes as the file "maxdata" says.
 */
#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <pthread.h>

enum {
	CLOSE_SESSION = 13, SIGN_FINAL = 45,
	CKA_PARAMETER_SET = 0x61d, CKK_ML_DSA = 0x4a, CKM_ML_DSA_KEY_PAIR_GEN = 0x1c, CKM_ML_DSA = 0x1d,
	CKF_SIGN = 0x800, CKF_GENERATE_KEY_PAIR = 0x10000,
	CKR_ATTRIBUTE_SENSITIVE = 0x11, CKR_DATA_LEN_RANGE = 0x21, CKR_KEY_TYPE_INCONSISTENT = 0x63,
	CKR_MECHANISM_PARAM_INVALID = 0x71, CKR_OPERATION_ACTIVE = 0x90,
	CKR_BUFFER_TOO_SMALL = 0x150, CKR_PARAMETER_SET_NOT_SUPPORTED = 0x209,
};

static struct list extended;

struct secret { word parameter_set; unsigned char seed[32]; };

/* read_secret reports whether an object is an ML-DSA key. */
static int read_secret(word session, word object, struct secret *s)
{
	return read_bytes(session, object, CKA_SUBJECT, s, sizeof *s) == sizeof *s;
}

static EVP_PKEY *expand(struct secret *s)
{
	static const char *names[] = {NULL, "ML-DSA-44", "ML-DSA-65", "ML-DSA-87"};
	OSSL_PARAM seed[] = {OSSL_PARAM_octet_string(OSSL_PKEY_PARAM_ML_DSA_SEED, s->seed, sizeof s->seed), OSSL_PARAM_END};
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, names[s->parameter_set], NULL);
	EVP_PKEY *key = NULL;
	if (!ctx || EVP_PKEY_keygen_init(ctx) != 1 || EVP_PKEY_CTX_set_params(ctx, seed) != 1 || EVP_PKEY_generate(ctx, &key) != 1)
		abort();
	EVP_PKEY_CTX_free(ctx);
	return key;
}

static word mldsa_GetMechanismList(ARGS)
{
	word *list = (word *)b, *n = (word *)c, room = *n, rv = SOFT(GET_MECHANISM_LIST, a, b, c);
	if (rv)
		return rv;
	*n += 2;
	if (!list)
		return 0;
	if (room < *n)
		return CKR_BUFFER_TOO_SMALL;
	list[*n - 2] = CKM_ML_DSA_KEY_PAIR_GEN;
	list[*n - 1] = CKM_ML_DSA;
	return 0;
}

static word mldsa_GetMechanismInfo(ARGS)
{
	word info[] = {1312, 2592, b == CKM_ML_DSA ? CKF_SIGN : CKF_GENERATE_KEY_PAIR};
	if (b != CKM_ML_DSA && b != CKM_ML_DSA_KEY_PAIR_GEN)
		return SOFT(GET_MECHANISM_INFO, a, b, c);
	memcpy((void *)c, info, sizeof info);
	return 0;
}

static word mldsa_GenerateKeyPair(ARGS)
{
	static unsigned char p256[] = {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};
	struct mechanism ec = {CKM_EC_KEY_PAIR_GEN};
	struct template public = copy(c, d), private = copy(e, f);
	struct secret s = {value(&public, CKA_PARAMETER_SET)};
	if (((struct mechanism *)b)->type != CKM_ML_DSA_KEY_PAIR_GEN)
		return SOFT(GENERATE_KEY_PAIR, a, b, c, d, e, f, g, h);
	if (s.parameter_set == ABSENT)
		return CKR_TEMPLATE_INCOMPLETE;
	if (s.parameter_set < 1 || s.parameter_set > 3)
		return CKR_PARAMETER_SET_NOT_SUPPORTED;
	if (lookup(&public, CKA_EC_PARAMS))
		return CKR_TEMPLATE_INCONSISTENT;
	if (getentropy(s.seed, sizeof s.seed) != 0)
		abort();
	drop(&public, CKA_PARAMETER_SET);
	put(&public, CKA_EC_PARAMS, p256, sizeof p256);
	put(&public, CKA_SUBJECT, &s, sizeof s);
	put(&private, CKA_SUBJECT, &s, sizeof s);
	return SOFT(GENERATE_KEY_PAIR, a, &ec, public.at, public.n, private.at, private.n, g, h);
}

static word set_attribute(struct attribute *out, const void *content, word size)
{
	if (out->value && out->size < size)
		return CKR_BUFFER_TOO_SMALL;
	if (out->value)
		memcpy(out->value, content, size);
	out->size = size;
	return 0;
}

static word get_attribute(word session, word object, struct secret *s, struct attribute *out)
{
	unsigned char public[2592];
	size_t size = sizeof public;
	word type = CKK_ML_DSA;
	EVP_PKEY *key;
	switch (out->type) {
	case CKA_KEY_TYPE:
		return set_attribute(out, &type, sizeof type);
	case CKA_PARAMETER_SET:
		return set_attribute(out, &s->parameter_set, sizeof s->parameter_set);
	case CKA_EC_PARAMS: case CKA_EC_POINT:
		return CKR_ATTRIBUTE_TYPE_INVALID;
	case CKA_VALUE:
		if (read_word(session, object, CKA_CLASS) != CKO_PUBLIC_KEY)
			return CKR_ATTRIBUTE_SENSITIVE;
		key = expand(s);
		if (EVP_PKEY_get_raw_public_key(key, public, &size) != 1)
			abort();
		EVP_PKEY_free(key);
		return set_attribute(out, public, size);
	}
	return SOFT(GET_ATTRIBUTE_VALUE, session, object, out, 1);
}

static word mldsa_GetAttributeValue(ARGS)
{
	struct secret s;
	word rv = 0;
	if (!read_secret(a, b, &s))
		return SOFT(GET_ATTRIBUTE_VALUE, a, b, c, d);
	for (word i = 0; rv == 0 && i < d; i++)
		rv = get_attribute(a, b, &s, (struct attribute *)c + i);
	return rv;
}

/* The active signing operations. The lock guards the session fields; session 0 marks a free entry. */
static struct operation { word session; EVP_PKEY *key; unsigned char *message; word size; } operations[256];
static pthread_mutex_t operations_lock = PTHREAD_MUTEX_INITIALIZER;

/* reassign gives an entry of one session to another, and returns it or NULL. */
static struct operation *reassign(word from, word to)
{
	struct operation *found = NULL;
	pthread_mutex_lock(&operations_lock);
	for (word i = 0; !found && i < COUNT(operations); i++)
		if (operations[i].session == from)
			(found = &operations[i])->session = to;
	pthread_mutex_unlock(&operations_lock);
	return found;
}

static struct operation *active(word session) { return session ? reassign(session, session) : NULL; }

static void end_operation(word session)
{
	struct operation *op = active(session);
	if (!op)
		return;
	EVP_PKEY_free(op->key);
	free(op->message);
	op->message = NULL;
	op->size = 0;
	reassign(session, 0);
}

static word mldsa_SignInit(ARGS)
{
	struct mechanism *m = (struct mechanism *)b;
	struct operation *op;
	struct secret s;
	int is_mldsa = read_secret(a, c, &s);
	if (active(a))
		return CKR_OPERATION_ACTIVE;
	if (!is_mldsa && m->type != CKM_ML_DSA)
		return SOFT(SIGN_INIT, a, b, c);
	if (!is_mldsa || m->type != CKM_ML_DSA || read_word(a, c, CKA_CLASS) != CKO_PRIVATE_KEY)
		return CKR_KEY_TYPE_INCONSISTENT;
	if (m->size != 0)
		return CKR_MECHANISM_PARAM_INVALID;
	if (!(op = reassign(0, a)))
		abort();
	op->key = expand(&s);
	return 0;
}

/* too_long ends the operation if one call has more data than the device accepts. */
static int too_long(word session, word size)
{
	word most;
	if (!number("", "maxdata", &most) || size <= most)
		return 0;
	end_operation(session);
	return 1;
}

static word finish(struct operation *op, const unsigned char *message, word size, unsigned char *out, word *room)
{
	word given = *room;
	size_t length = *room = EVP_PKEY_get_size(op->key);
	EVP_MD_CTX *ctx;
	if (!out)
		return 0;
	if (given < length)
		return CKR_BUFFER_TOO_SMALL;
	ctx = EVP_MD_CTX_new();
	if (!ctx || EVP_DigestSignInit_ex(ctx, NULL, NULL, NULL, NULL, op->key, NULL) != 1 || EVP_DigestSign(ctx, out, &length, message, size) != 1)
		abort();
	EVP_MD_CTX_free(ctx);
	end_operation(op->session);
	return 0;
}

static word mldsa_Sign(ARGS)
{
	struct operation *op = active(a);
	if (!op)
		return SOFT(SIGN, a, b, c, d, e);
	if (op->size > 0)
		return CKR_OPERATION_ACTIVE;
	return too_long(a, c) ? CKR_DATA_LEN_RANGE : finish(op, (unsigned char *)b, c, (unsigned char *)d, (word *)e);
}

static word mldsa_SignUpdate(ARGS)
{
	struct operation *op = active(a);
	if (!op)
		return SOFT(SIGN_UPDATE, a, b, c);
	if (too_long(a, c))
		return CKR_DATA_LEN_RANGE;
	if (!(op->message = realloc(op->message, op->size + c + 1)))
		abort();
	memcpy(op->message + op->size, (void *)b, c);
	op->size += c;
	return 0;
}

static word mldsa_SignFinal(ARGS)
{
	struct operation *op = active(a);
	return op ? finish(op, op->message, op->size, (unsigned char *)b, (word *)c) : SOFT(SIGN_FINAL, a, b, c);
}

static word mldsa_CloseSession(ARGS)
{
	end_operation(a);
	return SOFT(CLOSE_SESSION, a);
}

static word mldsa_Finalize(ARGS)
{
	for (word i = 0; i < COUNT(operations); i++)
		end_operation(operations[i].session);
	return SOFT(FINALIZE, a);
}

/* with_mldsa returns the functions of module, with ML-DSA added. */
static struct list *with_mldsa(struct list *module)
{
	soft = module;
	extended = *module;
	extended.call[FINALIZE] = mldsa_Finalize;
	extended.call[GET_MECHANISM_LIST] = mldsa_GetMechanismList;
	extended.call[GET_MECHANISM_INFO] = mldsa_GetMechanismInfo;
	extended.call[CLOSE_SESSION] = mldsa_CloseSession;
	extended.call[GET_ATTRIBUTE_VALUE] = mldsa_GetAttributeValue;
	extended.call[GENERATE_KEY_PAIR] = mldsa_GenerateKeyPair;
	extended.call[SIGN_INIT] = mldsa_SignInit;
	extended.call[SIGN] = mldsa_Sign;
	extended.call[SIGN_UPDATE] = mldsa_SignUpdate;
	extended.call[SIGN_FINAL] = mldsa_SignFinal;
	return &extended;
}
