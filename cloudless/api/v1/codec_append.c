/* The two messages that each write costs between the coordinators, AppendEntries and AppendResponse (raft.proto), in
 * the one form that coordinator/raft/network/wire.py gives them: fields in order, each once, entries of one term. For all else
 * these functions return None, and protobuf's own library does it, or says what is wrong. What is read may be a
 * stranger's. */
#include "codec.h"

enum {
    ENTRIES_MAX = 65536,
    NUMBERS_MAX = 7, /* of a message: together they have fewer than 128 bytes */
    APPEND_ENTRIES = 3 << 3 | BYTES, /* in RaftMessage */
    APPEND_RESPONSE = 4 << 3 | BYTES,
    RUNS = 6 << 3 | BYTES, /* in RaftAppendEntries */
    ENTRIES = 7 << 3 | BYTES,
};

static uint8_t *put_varint(uint8_t *at, uint64_t value)
{
    for (; value > 127; value >>= 7)
        *at++ = (uint8_t)(value | 128);
    *at++ = (uint8_t)value;
    return at;
}

static bool as_number(PyObject *value, uint64_t *number)
{
    if (!PyLong_Check(value))
        return false;
    *number = PyLong_AsUnsignedLongLong(value);
    return *number != UINT64_MAX || !PyErr_Occurred();
}

/* A field of a message of numbers: the first is its field 1, and so on. */
static uint8_t *put_numbers(uint8_t *at, uint8_t tag, const uint64_t *numbers, unsigned count)
{
    uint8_t *length = at + 1;
    *at = tag;
    at += 2;
    for (unsigned i = 0; i < count; i++)
        if (numbers[i]) {
            *at++ = (uint8_t)((i + 1) << 3 | VARINT);
            at = put_varint(at, numbers[i]);
        }
    *length = (uint8_t)(at - length - 1);
    return at;
}

/* The fields of an AppendResponse */
PyObject *codec_write_response(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    (void)self;
    uint8_t bytes[2 + NUMBERS_MAX * (1 + VARINT_BYTES)];
    uint64_t numbers[NUMBERS_MAX];
    bool done = count == NUMBERS_MAX;
    for (int i = 0; done && i < NUMBERS_MAX; i++)
        done = as_number(args[i], &numbers[i]);
    if (!done)
        return codec_give_up();
    const uint8_t *end = put_numbers(bytes, APPEND_RESPONSE, numbers, NUMBERS_MAX);
    return PyBytes_FromStringAndSize((const char *)bytes, end - bytes);
}

/* Of a LogEntry. They live as long as the process. */
static PyObject *index_name, *term_name, *data_name;

bool codec_name_fields(void)
{
    index_name = PyUnicode_InternFromString("index");
    term_name = PyUnicode_InternFromString("term");
    data_name = PyUnicode_InternFromString("data");
    return index_name && term_name && data_name;
}

static bool number_of(PyObject *entry, PyObject *name, uint64_t *number)
{
    PyObject *value = PyObject_GetAttr(entry, name);
    bool done = value && as_number(value, number);
    Py_XDECREF(value);
    return done;
}

/* What entries hold, if they follow the message's head and are all of one term, which is `run[0]` then. */
static PyObject *contents_of(PyObject *entries, const uint64_t *head, uint64_t *run)
{
    uint64_t count = (uint64_t)PyTuple_GET_SIZE(entries), first, last, last_term;
    PyObject *entry = PyTuple_GET_ITEM(entries, 0), *end = PyTuple_GET_ITEM(entries, count - 1);
    if (count > ENTRIES_MAX || !number_of(entry, index_name, &first) || !number_of(entry, term_name, &run[0]) ||
        !number_of(end, index_name, &last) || !number_of(end, term_name, &last_term) || first != head[1] + 1 ||
        last != head[1] + count || head[1] > UINT64_MAX - count || run[0] != last_term || run[0] < head[2] ||
        run[0] > head[0])
        return NULL;
    run[1] = count;
    PyObject *contents = PyTuple_New((Py_ssize_t)count);
    for (uint64_t i = 0; contents && i < count; i++) {
        PyObject *data = PyObject_GetAttr(PyTuple_GET_ITEM(entries, i), data_name);
        if (data)
            PyTuple_SET_ITEM(contents, i, data);
        if (!data || !PyBytes_CheckExact(data))
            Py_CLEAR(contents);
    }
    return contents;
}

/* The fields of an AppendEntries */
PyObject *codec_write_append(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    (void)self;
    uint8_t head[2 + 5 * (1 + VARINT_BYTES)], runs[2 + 2 * (1 + VARINT_BYTES)], length[VARINT_BYTES];
    uint64_t numbers[5], run[2];
    bool done = count == 6 && PyTuple_CheckExact(args[5]);
    for (int i = 0; done && i < 5; i++)
        done = as_number(args[i], &numbers[i]);
    if (!done)
        return codec_give_up();
    size_t head_size = (size_t)(put_numbers(head, APPEND_ENTRIES, numbers, 5) - head);
    if (PyTuple_GET_SIZE(args[5]) == 0)
        return PyBytes_FromStringAndSize((const char *)head, (Py_ssize_t)head_size);
    PyObject *contents = contents_of(args[5], numbers, run);
    if (!contents)
        return codec_give_up();
    size_t runs_size = (size_t)(put_numbers(runs, RUNS, run, 2) - runs), size = runs_size;
    for (uint64_t i = 0; i < run[1]; i++) {
        size_t bytes = (size_t)PyBytes_GET_SIZE(PyTuple_GET_ITEM(contents, i));
        size += 1 + (size_t)(put_varint(length, bytes) - length) + bytes;
    }
    size_t length_size = (size_t)(put_varint(length, size) - length);
    PyObject *made = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(head_size + 1 + length_size + size));
    if (made) {
        uint8_t *at = (uint8_t *)PyBytes_AS_STRING(made);
        memcpy(at, head, head_size);
        at += head_size;
        *at++ = APPEND_ENTRIES; /* a second part, which protobuf merges with the first */
        at = put_varint(at, size);
        memcpy(at, runs, runs_size);
        at += runs_size;
        for (uint64_t i = 0; i < run[1]; i++) {
            PyObject *data = PyTuple_GET_ITEM(contents, i);
            size_t bytes = (size_t)PyBytes_GET_SIZE(data);
            *at++ = ENTRIES;
            at = put_varint(at, bytes);
            memcpy(at, PyBytes_AS_STRING(data), bytes);
            at += bytes;
        }
    }
    Py_DECREF(contents);
    return made;
}

/* The numbers at the start of a message, up to its first other field. What is absent stays as it is. */
static bool get_numbers(const uint8_t **at, const uint8_t *end, uint64_t *numbers, unsigned count)
{
    for (unsigned last = 0, number; *at < end && (**at & 7) == VARINT; last = number) {
        number = *(*at)++ >> 3; /* above `count` where the tag has more bytes */
        if (number <= last || number > count || !read_varint(at, end, VARINT_BYTES, &numbers[number - 1]))
            return false;
    }
    return true;
}

/* A field with a length and this tag. */
static bool get_part(const uint8_t **at, const uint8_t *end, uint8_t tag, const uint8_t **data, const uint8_t **stop)
{
    size_t size;
    if (*at == end || *(*at)++ != tag || !read_length(at, end, data, &size))
        return false;
    *stop = *data + size;
    return true;
}

/* An object of `cls`. Takes over the arguments, of which one may be NULL for want of memory. */
static PyObject *make(PyObject *cls, PyObject **arguments, size_t count)
{
    bool all = true;
    for (size_t i = 0; i < count; i++)
        all = all && arguments[i];
    PyObject *made = all ? PyObject_Vectorcall(cls, arguments, count, NULL) : NULL;
    for (size_t i = 0; i < count; i++)
        Py_XDECREF(arguments[i]);
    return made;
}

static PyObject *get_entries(const uint8_t *at, const uint8_t *end, const uint64_t *head, PyObject *entry_cls)
{
    const uint8_t *data, *stop;
    uint64_t run[2] = {0, 0}, count = 0;
    if (at == end)
        return PyTuple_New(0);
    if (!get_part(&at, end, RUNS, &data, &stop) || !get_numbers(&data, stop, run, 2) || data != stop)
        return NULL;
    for (const uint8_t *next = at; next < end; count++)
        if (!get_part(&next, end, ENTRIES, &data, &stop))
            return NULL;
    if (count == 0 || count != run[1] || count > ENTRIES_MAX || head[1] > UINT64_MAX - count || run[0] < head[2] ||
        run[0] > head[0])
        return NULL;
    PyObject *entries = PyTuple_New((Py_ssize_t)count), *term = PyLong_FromUnsignedLongLong(run[0]);
    for (uint64_t i = 0; entries && i < count; i++) {
        get_part(&at, end, ENTRIES, &data, &stop);
        PyObject *entry = make(entry_cls,
                               (PyObject *[]){PyLong_FromUnsignedLongLong(head[1] + 1 + i), Py_XNewRef(term),
                                              PyBytes_FromStringAndSize((const char *)data, stop - data)},
                               3);
        if (entry)
            PyTuple_SET_ITEM(entries, (Py_ssize_t)i, entry);
        else
            Py_CLEAR(entries);
    }
    Py_XDECREF(term);
    return entries;
}

/* `classes`: AppendEntries, LogEntry, AppendResponse */
static PyObject *get_message(const uint8_t *at, const uint8_t *end, PyObject *const *classes)
{
    const uint8_t *data, *stop;
    uint64_t n[NUMBERS_MAX] = {0};
    PyObject *values[NUMBERS_MAX];
    if (at < end && *at == APPEND_RESPONSE) {
        if (!get_part(&at, end, APPEND_RESPONSE, &data, &stop) || !get_numbers(&data, stop, n, 7) || data != stop ||
            at != end)
            return NULL;
        for (int i = 0; i < 7; i++)
            values[i] = i == 1 ? PyBool_FromLong(n[1] != 0) : PyLong_FromUnsignedLongLong(n[i]);
        return make(classes[2], values, 7);
    }
    if (!get_part(&at, end, APPEND_ENTRIES, &data, &stop) || !get_numbers(&data, stop, n, 5))
        return NULL;
    /* The entries come in a second part, which protobuf merges with the first. */
    if ((data == stop && at < end && !get_part(&at, end, APPEND_ENTRIES, &data, &stop)) || at != end)
        return NULL;
    if (!(values[5] = get_entries(data, stop, n, classes[1])))
        return NULL;
    for (int i = 0; i < 5; i++)
        values[i] = PyLong_FromUnsignedLongLong(n[i]);
    return make(classes[0], values, 6);
}

/* (bytes or what has them, AppendEntries, LogEntry, AppendResponse) */
PyObject *codec_read_append(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    (void)self;
    Py_buffer view;
    if (count != 4)
        Py_RETURN_NONE;
    if (PyObject_GetBuffer(args[0], &view, PyBUF_SIMPLE) < 0)
        return NULL;
    const uint8_t *at = view.buf;
    PyObject *made = get_message(at, at + view.len, args + 1);
    PyBuffer_Release(&view);
    return made ? made : codec_give_up();
}
