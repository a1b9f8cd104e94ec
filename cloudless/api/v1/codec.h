/* What the parts of the converter share: the table of a class. See codec.c. */
#ifndef CODEC_H
#define CODEC_H

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <structmember.h>

enum {
    FIELDS_MAX = 128, /* of a class */
    NUMBER_MAX = 255, /* of a field */
    KNOWN = 1024,     /* objects of which the bytes are kept */
    KNOWN_BYTES_MAX = 4096,
    VARINT_BYTES = 10, /* at most */
    TAG_BYTES = 5,     /* at most; likewise lengths */
};

/* As in the wire format, and as in FieldDescriptorProto.Type. */
enum wire { VARINT = 0, FIXED64 = 1, BYTES = 2, FIXED32 = 5 };
enum type {
    TYPE_DOUBLE = 1,
    TYPE_INT64 = 3,
    TYPE_INT32 = 5,
    TYPE_BOOL = 8,
    TYPE_STRING = 9,
    TYPE_BYTES = 12,
    TYPE_UINT32 = 13
};

enum kind { SCALAR, SCALARS, ENUM, MAP, MESSAGE, MESSAGES, ONEOF };

typedef struct Codec Codec;

typedef struct {
    enum kind kind;
    enum type type;
    bool optional;     /* of a scalar: the default is written, too */
    Py_ssize_t place;  /* among the class's fields: the arguments that make an object */
    Py_ssize_t offset; /* of the field in an object */
    uint32_t tag;
    PyObject *members; /* of an enum: a tuple by number */
    Codec *part;       /* of a message */
} Field;

typedef struct {
    PyObject *object;
    PyObject *data; /* bytes */
} Known;

struct Codec {
    PyObject_HEAD
    PyTypeObject *cls;
    PyObject *empty;                   /* what a message without bytes gives: immutable, and so one for all */
    PyObject *absent[FIELDS_MAX];      /* by place; NULL: a new dict */
    Field *fields;                     /* by number */
    Py_ssize_t count, places, oneofs;
    uint8_t by_number[NUMBER_MAX + 1]; /* the place in `fields` and one; 0: the class has no such field */
    /* Of classes of which many objects are equal: the newest that were written, by address, and read, by content. Each
     * has one slot where it can be, and leaves it to the next. */
    Known *written, *read;
};

static inline bool is_text(enum type type) /* or bytes: what has a length */
{
    return type == TYPE_STRING || type == TYPE_BYTES;
}

#define MIXING UINT64_C(0x9E3779B97F4A7C15) /* spreads what differs in a few bits */

/* Both give NULL for what they give up; an exception may be set. */
PyObject *codec_read(Codec *codec, const uint8_t *at, const uint8_t *end);
PyObject *codec_write(Codec *codec, PyObject *value); /* bytes */

/* None, for the Python code that does it then. NULL for what is no Exception. */
PyObject *codec_give_up(void);

void codec_keep(Known *slot, PyObject *object, const uint8_t *bytes, size_t size);

bool codec_read_long_varint(const uint8_t **at, const uint8_t *end, unsigned bytes_max, uint64_t *value);

static inline bool read_varint(const uint8_t **at, const uint8_t *end, unsigned bytes_max, uint64_t *value)
{
    if (*at == end || **at > 127)
        return codec_read_long_varint(at, end, bytes_max, value);
    *value = *(*at)++;
    return true;
}

/* The bytes of a field with a length: `*at` is behind them then. */
static inline bool read_length(const uint8_t **at, const uint8_t *end, const uint8_t **data, size_t *size)
{
    uint64_t length;
    if (!read_varint(at, end, TAG_BYTES, &length) || length > (size_t)(end - *at))
        return false;
    *data = *at;
    *size = (size_t)length;
    *at += length;
    return true;
}

/* codec_append.c */
bool codec_name_fields(void);
PyObject *codec_read_append(PyObject *self, PyObject *const *args, Py_ssize_t count);
PyObject *codec_write_append(PyObject *self, PyObject *const *args, Py_ssize_t count);
PyObject *codec_write_response(PyObject *self, PyObject *const *args, Py_ssize_t count);

#endif
