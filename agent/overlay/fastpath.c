/* The fast path: moves the packets of established sessions between the TUN device and the UDP socket, bypassing Python.
 * The wire format is aioquic's: a QUIC packet with a short header (RFC 9000, 17.3.1), ChaCha20-Poly1305 (RFC 9001, 5),
 * and only DATAGRAM frames (RFC 9221).
 *
 * All other input goes to Python unchanged: packets without a session, other frames, other keys, or a peer at a new
 * address. Python owns sessions, keys, addresses and policy, and passes them to this library. Only one thread may call
 * it. No function blocks, and every length from the network is checked.
 *
 * This is a plain shared library, called through ctypes (fastpath.py). It builds without Python or OpenSSL headers.
 */
#define _GNU_SOURCE
#include "segments.h"

#include <dlfcn.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

enum {
    SOL_UDP_ = 17, UDP_SEGMENT_ = 103, UDP_GRO_ = 104, /* udp(7) */
    ID_BYTES = 8,            /* the length of this node's connection ids */
    PEER_ID_BYTES_MAX = 20,
    NUMBER_BYTES = 4,
    TAG_BYTES = 16,
    SAMPLE_BYTES = 16,
    KEY_BYTES = 32 + 12 + 32,
    HEADER_BYTES_MAX = 1 + PEER_ID_BYTES_MAX + NUMBER_BYTES,
    JOINED_BYTES_MAX = 64000, /* the total size of the datagrams in one system call */
    JOINED_MAX = 64,
    OUT_BYTES = JOINED_BYTES_MAX + HEADER_BYTES_MAX + 1 + PACKET_BYTES_MAX + TAG_BYTES,
    READS_MAX = 64,          /* per call */
    WINDOW = 4096,           /* the packet number window for duplicate detection */
    RANGES_MAX = 64,
    BUCKETS = 4096,
};
enum { HERE = 0 }; /* this node; the others have numbers from 1 */
enum { PREFIX_BYTES = 12 }; /* the IPv6 prefix before an embedded IPv4 address (RFC 6052, 2.2) */
#define NOBODY UINT32_MAX
#define GONE UINT32_MAX /* returned in place of a length if the device was deleted */

/* The system's libcrypto, loaded on demand. The functions used here are unchanged since version 1.1.0. */
typedef struct evp_cipher_ctx_st EVP_CIPHER_CTX;
typedef struct evp_cipher_st EVP_CIPHER;
enum { AEAD_GET_TAG = 0x10, AEAD_SET_TAG = 0x11 };
static struct {
    EVP_CIPHER_CTX *(*create)(void);
    void (*destroy)(EVP_CIPHER_CTX *);
    const EVP_CIPHER *(*chacha20)(void);
    const EVP_CIPHER *(*chacha20_poly1305)(void);
    int (*init)(EVP_CIPHER_CTX *, const EVP_CIPHER *, void *, const uint8_t *key, const uint8_t *iv, int encrypt);
    int (*update)(EVP_CIPHER_CTX *, uint8_t *out, int *out_length, const uint8_t *in, int in_length);
    int (*final)(EVP_CIPHER_CTX *, uint8_t *out, int *out_length);
    int (*control)(EVP_CIPHER_CTX *, int what, int length, void *data);
} crypto;

struct keys {
    EVP_CIPHER_CTX *aead, *mask;
    uint8_t iv[12];
};

struct range {
    uint64_t start, stop;
};

/* A session. Python reads and writes the first part; times are monotonic seconds. */
struct channel {
    uint64_t next_number;   /* the next packet number to send, shared with Python */
    int64_t largest;        /* the highest packet number received here; -1: none */
    double carried_at;      /* the time of the last replica packet, in either direction */
    double sent_at;
    double asked_at;        /* when the oldest unanswered packet was sent; 0: none */
    uint64_t sent_packets, sent_bytes, received_bytes;

    struct fastpath *owner;
    uint32_t node;
    struct keys send, receive;
    uint8_t phase;
    uint8_t peer_id[PEER_ID_BYTES_MAX];
    uint8_t peer_id_length;
    struct sockaddr_in6 address; /* or sockaddr_in, for an IPv4 socket */
    socklen_t address_length;    /* 0: only Python can reach the peer */
    uint64_t first;              /* Python handles lower packet numbers */
    uint64_t expected;           /* the highest received packet number plus one */
    uint64_t seen[WINDOW / 64];
    struct range ranges[RANGES_MAX]; /* received, and not acknowledged yet */
    unsigned range_count;
    int is_due;
    struct channel *next_due;
};

struct name {
    uint8_t id[ID_BYTES];
    struct channel *channel;
    struct name *next;
};

struct route {
    uint32_t block, node; /* node NOBODY marks a free slot */
};

struct fastpath {
    int tun, udp, joins;
    int has_ipv6;
    uint8_t prefix[PREFIX_BYTES];
    double now;
    struct name *names[BUCKETS];
    struct channel *due;
    struct route *routes; /* by block, with open addressing */
    uint32_t route_mask;
    struct channel **current; /* by node: the channel that carries its packets */
    uint32_t node_count;

    struct burst burst;
    struct run run;

    /* Outgoing datagrams. All have one size, except that the last may be shorter. */
    uint8_t *out; /* OUT_BYTES */
    size_t out_length, out_size, out_last;
    unsigned out_count;
    struct channel *out_channel;

    /* Incoming datagrams. */
    uint8_t *in; /* PACKET_BYTES_MAX */
    size_t in_length, in_size, in_at;
    struct sockaddr_in6 source;
    uint8_t *plain; /* DEVICE_BYTES_MAX: a packet's frames, after space for the device's header */
};

static double monotonic(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* ---- keys ---- */

static const char *load_crypto(void) {
    static const char *const files[] = {"libcrypto.so.3", "libcrypto.so.1.1", "libcrypto.so"};
    void *library = NULL;
    if (crypto.create) return NULL;
    for (size_t i = 0; !library && i < sizeof files / sizeof *files; i++) library = dlopen(files[i], RTLD_NOW | RTLD_LOCAL);
    if (!library) return "there is no libcrypto (OpenSSL)";
    const struct {
        void *into;
        const char *name;
    } wanted[] = {
        {&crypto.destroy, "EVP_CIPHER_CTX_free"}, {&crypto.chacha20, "EVP_chacha20"},
        {&crypto.chacha20_poly1305, "EVP_chacha20_poly1305"}, {&crypto.init, "EVP_CipherInit_ex"},
        {&crypto.update, "EVP_CipherUpdate"}, {&crypto.final, "EVP_CipherFinal_ex"},
        {&crypto.control, "EVP_CIPHER_CTX_ctrl"}, {&crypto.create, "EVP_CIPHER_CTX_new"},
    };
    for (size_t i = 0; i < sizeof wanted / sizeof *wanted; i++) {
        void *found = dlsym(library, wanted[i].name);
        if (!found) return "libcrypto has no ChaCha20-Poly1305";
        memcpy(wanted[i].into, &found, sizeof found);
    }
    return NULL;
}

static void drop_keys(struct keys *keys) {
    if (keys->aead) crypto.destroy(keys->aead);
    if (keys->mask) crypto.destroy(keys->mask);
    memset(keys, 0, sizeof *keys);
}

/* `key`: the packet key (32 bytes), the IV (12), and the header key (32). The header key is set only once. */
static int set_keys(struct keys *keys, const uint8_t key[KEY_BYTES], int encrypt) {
    if (!keys->mask) {
        keys->aead = crypto.create();
        keys->mask = crypto.create();
        if (!keys->aead || !keys->mask || crypto.init(keys->mask, crypto.chacha20(), NULL, key + 44, NULL, 1) != 1) return 0;
    }
    memcpy(keys->iv, key + 32, sizeof keys->iv);
    return crypto.init(keys->aead, crypto.chacha20_poly1305(), NULL, key, keys->iv, encrypt) == 1;
}

/* Prepares the cipher for this packet number, with the header as associated data. */
static int begin_packet(struct keys *keys, uint64_t number, const uint8_t *header, size_t length, int encrypt) {
    uint8_t nonce[12];
    int ignored;
    memcpy(nonce, keys->iv, sizeof nonce);
    for (int i = 0; i < 8; i++) nonce[11 - i] ^= (uint8_t)(number >> 8 * i);
    return crypto.init(keys->aead, NULL, NULL, NULL, nonce, encrypt) == 1 &&
           crypto.update(keys->aead, NULL, &ignored, header, (int)length) == 1;
}

/* The header's mask (RFC 9001, 5.4.4). */
static int header_mask(struct keys *keys, const uint8_t sample[SAMPLE_BYTES], uint8_t mask[5]) {
    static const uint8_t zeros[5];
    int length;
    return crypto.init(keys->mask, NULL, NULL, NULL, sample, 1) == 1 &&
           crypto.update(keys->mask, mask, &length, zeros, sizeof zeros) == 1 && length == 5;
}

/* ---- routing ---- */

static uint32_t place_of(uint32_t block, uint32_t mask) { return (block * 2654435761u >> 7) & mask; }

static uint32_t node_at(const struct fastpath *path, const uint8_t *address) {
    uint32_t block = get32(address) >> 8;
    if (!path->routes) return NOBODY;
    for (uint32_t at = place_of(block, path->route_mask); path->routes[at].node != NOBODY; at = (at + 1) & path->route_mask)
        if (path->routes[at].block == block) return path->routes[at].node;
    return NOBODY;
}

/* Finds a packet's IPv4 source and destination, which an IPv6 packet embeds. Returns 0 if it has none. */
static int find_ends(const struct fastpath *path, const uint8_t *packet, size_t length, const uint8_t **from, const uint8_t **to) {
    if (is_ipv4(packet, length)) {
        *from = packet + 12;
        *to = packet + 16;
        return 1;
    }
    *from = packet + 8 + PREFIX_BYTES;
    *to = packet + 24 + PREFIX_BYTES;
    return path->has_ipv6 && is_ipv6(packet, length) && !memcmp(packet + 8, path->prefix, PREFIX_BYTES) &&
           !memcmp(packet + 24, path->prefix, PREFIX_BYTES);
}

static struct name **name_at(struct fastpath *path, const uint8_t *id) {
    struct name **at = &path->names[get16(id) % BUCKETS];
    while (*at && memcmp((*at)->id, id, ID_BYTES)) at = &(*at)->next;
    return at;
}

/* ---- packet numbers ---- */

/* Recovers the full packet number from its truncated form (RFC 9000, A.3). */
static uint64_t full_number(uint64_t shown, int bytes, uint64_t expected) {
    uint64_t window = (uint64_t)1 << 8 * bytes, half = window / 2;
    uint64_t candidate = (expected & ~(window - 1)) | shown;
    if (candidate + half <= expected && candidate < ((uint64_t)1 << 62) - window) return candidate + window;
    if (candidate > expected + half && candidate >= window) return candidate - window;
    return candidate;
}

static int is_duplicate(const struct channel *channel, uint64_t number) {
    if (number >= channel->expected) return 0;
    return channel->expected - number > WINDOW || (channel->seen[number % WINDOW / 64] >> number % 64 & 1);
}

static void mark_seen(struct channel *channel, uint64_t number) {
    if (number >= channel->expected + WINDOW) {
        memset(channel->seen, 0, sizeof channel->seen);
        channel->expected = number;
    }
    for (; channel->expected <= number; channel->expected++)
        channel->seen[channel->expected % WINDOW / 64] &= ~((uint64_t)1 << channel->expected % 64);
    channel->seen[number % WINDOW / 64] |= (uint64_t)1 << number % 64;
}

/* Records a packet for acknowledgement, which Python sends a few milliseconds later. */
static void acknowledge(struct channel *channel, uint64_t number) {
    struct range *last = channel->range_count ? &channel->ranges[channel->range_count - 1] : NULL;
    if (last && last->stop == number) {
        last->stop++;
    } else {
        if (channel->range_count == RANGES_MAX) /* the oldest range counts as lost, and is not retransmitted */
            memmove(channel->ranges, channel->ranges + 1, --channel->range_count * sizeof *last);
        channel->ranges[channel->range_count++] = (struct range){number, number + 1};
    }
    if (!channel->is_due) {
        channel->is_due = 1;
        channel->next_due = channel->owner->due;
        channel->owner->due = channel;
    }
}

/* ---- from the TUN device to the network ---- */

static int send_out(struct fastpath *path, const uint8_t *data, size_t length, size_t size) {
    struct channel *channel = path->out_channel;
    struct iovec part = {(void *)data, length};
    union {
        char space[CMSG_SPACE(sizeof(uint16_t))];
        struct cmsghdr align;
    } control;
    struct msghdr message = {.msg_name = &channel->address, .msg_namelen = channel->address_length, .msg_iov = &part, .msg_iovlen = 1};
    if (length > size) {
        uint16_t segment = (uint16_t)size;
        memset(&control, 0, sizeof control);
        message.msg_control = &control;
        message.msg_controllen = sizeof control.space;
        struct cmsghdr *header = CMSG_FIRSTHDR(&message);
        header->cmsg_level = SOL_UDP_;
        header->cmsg_type = UDP_SEGMENT_;
        header->cmsg_len = CMSG_LEN(sizeof segment);
        memcpy(CMSG_DATA(header), &segment, sizeof segment);
    }
    return sendmsg(path->udp, &message, MSG_DONTWAIT) >= 0;
}

/* Sends the buffered datagrams. Unsendable datagrams are dropped. */
static void flush(struct fastpath *path) {
    size_t length = path->out_length, size = path->out_size;
    if (!length) return;
    path->out_length = path->out_count = 0;
    if (send_out(path, path->out, length, size) || length <= size) return;
    int too_large = errno == EINVAL || errno == EMSGSIZE; /* above the MTU; sent singly, they can be fragmented */
    if (!too_large && errno != EIO && errno != EOPNOTSUPP) return;
    if (!too_large) path->joins = 0; /* the driver does not support UDP_SEGMENT */
    for (size_t at = 0; at < length; at += size) send_out(path, path->out + at, length - at < size ? length - at : size, size);
}

/* Encrypts a packet, and adds it to the outgoing batch. The byte before the packet is overwritten. */
static void send_packet(struct fastpath *path, struct channel *channel, uint8_t *packet, size_t length) {
    size_t header = 1 + channel->peer_id_length + NUMBER_BYTES, size = header + 1 + length + TAG_BYTES;
    int done, rest;
    uint8_t mask[5];
    if (path->out_length && (channel != path->out_channel || size > path->out_size || path->out_last < path->out_size ||
                             path->out_count == JOINED_MAX || path->out_length + size > JOINED_BYTES_MAX || !path->joins))
        flush(path);
    uint8_t *out = path->out + path->out_length;
    uint64_t number = channel->next_number++;
    out[0] = (uint8_t)(0x40 | channel->phase << 2 | (NUMBER_BYTES - 1));
    memcpy(out + 1, channel->peer_id, channel->peer_id_length);
    put32(out + header - NUMBER_BYTES, (uint32_t)number);
    packet[-1] = 0x30; /* a DATAGRAM frame without a length field */
    if (!begin_packet(&channel->send, number, out, header, 1) ||
        crypto.update(channel->send.aead, out + header, &done, packet - 1, (int)length + 1) != 1 ||
        crypto.final(channel->send.aead, out + header + done, &rest) != 1 ||
        crypto.control(channel->send.aead, AEAD_GET_TAG, TAG_BYTES, out + header + 1 + length) != 1 ||
        !header_mask(&channel->send, out + header, mask))
        return;
    out[0] ^= mask[0] & 0x1f;
    for (int i = 0; i < NUMBER_BYTES; i++) out[header - NUMBER_BYTES + i] ^= mask[1 + i];
    if (!path->out_length) path->out_size = size;
    path->out_channel = channel;
    path->out_length += size;
    path->out_last = size;
    path->out_count++;
    channel->sent_packets++;
    channel->sent_bytes += length;
    channel->carried_at = channel->sent_at = path->now;
    if (channel->asked_at == 0) channel->asked_at = path->now;
}

static struct channel *channel_for(const struct fastpath *path, const uint8_t *packet, size_t length) {
    const uint8_t *from, *to;
    if (!find_ends(path, packet, length, &from, &to) || node_at(path, from) != HERE) return NULL;
    uint32_t node = node_at(path, to);
    struct channel *channel = node < path->node_count ? path->current[node] : NULL;
    return channel && channel->address_length ? channel : NULL;
}

/* Forwards local replicas' packets. If Python must handle a packet, copies it to `packet` (64 KiB) and returns its
 * length; call again then. 0: no more packets, or READS_MAX was reached. GONE: the device was deleted. */
EXPORT size_t fastpath_carry(struct fastpath *path, uint8_t *packet) {
    int gone = 0;
    path->now = monotonic();
    for (int reads = 0;; reads++) {
        uint8_t *found;
        size_t length;
        while ((length = next_packet(&path->burst, &found))) {
            struct channel *channel = channel_for(path, found, length);
            if (channel) {
                send_packet(path, channel, found, length);
                continue;
            }
            flush(path);
            memcpy(packet, found, length);
            return length;
        }
        ssize_t got = reads < READS_MAX ? read(path->tun, path->burst.data, DEVICE_BYTES_MAX) : 0;
        if (got <= 0) {
            gone = got < 0 && errno == EBADFD;
            break;
        }
        begin_burst(&path->burst, (size_t)got);
    }
    flush(path);
    return gone ? GONE : 0;
}

/* ---- from the network to the TUN device ---- */

static int is_same_address(const struct sockaddr_in6 *one, const struct sockaddr_in6 *other) {
    if (one->sin6_family != other->sin6_family || one->sin6_port != other->sin6_port) return 0;
    if (one->sin6_family == AF_INET6) return !memcmp(&one->sin6_addr, &other->sin6_addr, sizeof one->sin6_addr);
    return ((const struct sockaddr_in *)one)->sin_addr.s_addr == ((const struct sockaddr_in *)other)->sin_addr.s_addr;
}

/* Finds the next datagram in a packet's frames. 1: found; 0: no frames are left; -1: a frame of another type. */
static int next_datagram(const uint8_t *frames, size_t length, size_t *at, size_t *start, size_t *size) {
    while (*at < length && frames[*at] == 0) ++*at; /* PADDING */
    if (*at == length) return 0;
    uint8_t kind = frames[(*at)++];
    *size = length - *at;
    if (kind == 0x31) {
        if (*at == length) return -1;
        size_t bytes = (size_t)1 << (frames[*at] >> 6);
        if (bytes > 4 || length - *at < bytes) return -1;
        size_t value = frames[(*at)++] & 0x3f;
        while (--bytes) value = value << 8 | frames[(*at)++];
        if (value > length - *at) return -1;
        *size = value;
    } else if (kind != 0x30) {
        return -1;
    }
    *start = *at;
    *at += *size;
    return 1;
}

/* Whether the packet carries only inner packets that the peer may send to this node's replicas. */
static int is_plain_traffic(const struct channel *channel, const uint8_t *frames, size_t length) {
    size_t at = 0, start, size, count = 0;
    int found;
    while ((found = next_datagram(frames, length, &at, &start, &size)) == 1) {
        const uint8_t *from, *to;
        if (!find_ends(channel->owner, frames + start, size, &from, &to) || node_at(channel->owner, from) != channel->node ||
            node_at(channel->owner, to) != HERE)
            return 0;
        count++;
    }
    return found == 0 && count;
}

static void deliver_all(struct channel *channel, uint8_t *frames, size_t length) {
    size_t at = 0, start, size;
    while (next_datagram(frames, length, &at, &start, &size) == 1) {
        deliver(&channel->owner->run, frames + start, size);
        channel->received_bytes += size;
    }
}

/* Processes a datagram. Returns 1 if Python must handle it. `source` is NULL for a relayed datagram. */
static int take(struct fastpath *path, const uint8_t *data, size_t length, const struct sockaddr_in6 *source) {
    uint8_t header[1 + ID_BYTES + NUMBER_BYTES], mask[5], *plain = path->plain + OFFLOAD_BYTES;
    const size_t number_at = 1 + ID_BYTES;
    uint64_t shown = 0;
    int done, rest;
    if (length < number_at + NUMBER_BYTES + SAMPLE_BYTES || length > PACKET_BYTES_MAX || (data[0] & 0xc0) != 0x40) return 1;
    struct name *name = *name_at(path, data + 1);
    if (!name) return 1;
    struct channel *channel = name->channel;
    if (!header_mask(&channel->receive, data + number_at + NUMBER_BYTES, mask)) return 1;
    memcpy(header, data, sizeof header);
    header[0] ^= mask[0] & 0x1f;
    int bytes = (header[0] & 3) + 1;
    for (int i = 0; i < bytes; i++) shown = shown << 8 | (header[number_at + i] ^= mask[1 + i]);
    if ((header[0] >> 2 & 1) != channel->phase) return 1; /* another key phase */
    uint64_t number = full_number(shown, bytes, channel->expected);
    if (number < channel->first) return 1;
    size_t start = number_at + (size_t)bytes, size = length - start - TAG_BYTES;
    if (is_duplicate(channel, number) || !begin_packet(&channel->receive, number, header, start, 0) ||
        crypto.update(channel->receive.aead, plain, &done, data + start, (int)size) != 1 ||
        crypto.control(channel->receive.aead, AEAD_SET_TAG, TAG_BYTES, (void *)(data + start + size)) != 1 ||
        crypto.final(channel->receive.aead, plain + done, &rest) != 1)
        return 0; /* forged or replayed */
    if (number >= channel->expected) channel->asked_at = 0;
    mark_seen(channel, number);
    if (!source || !channel->address_length || !is_same_address(source, &channel->address) || header[0] & 0x18 ||
        !is_plain_traffic(channel, plain, size))
        return 1;
    if ((int64_t)number > channel->largest) channel->largest = (int64_t)number;
    channel->carried_at = path->now;
    acknowledge(channel, number);
    deliver_all(channel, plain, size);
    return 0;
}

static int receive_more(struct fastpath *path) {
    struct iovec part = {path->in, PACKET_BYTES_MAX};
    union {
        char space[CMSG_SPACE(sizeof(int)) * 2];
        struct cmsghdr align;
    } control;
    struct msghdr message = {.msg_name = &path->source, .msg_namelen = sizeof path->source, .msg_iov = &part, .msg_iovlen = 1,
                             .msg_control = &control, .msg_controllen = sizeof control};
    ssize_t got = recvmsg(path->udp, &message, MSG_DONTWAIT);
    if (got < 0) return 0;
    path->in_at = 0;
    path->in_length = path->in_size = (size_t)got;
    for (struct cmsghdr *header = CMSG_FIRSTHDR(&message); header; header = CMSG_NXTHDR(&message, header)) {
        int size;
        if (header->cmsg_level != SOL_UDP_ || header->cmsg_type != UDP_GRO_) continue;
        memcpy(&size, CMSG_DATA(header), sizeof size);
        if (size > 0) path->in_size = (size_t)size;
    }
    return 1;
}

/* Delivers packets to local replicas. If Python must handle a datagram, fills `datagram` (64 KiB) and `source`, and
 * returns its length; call again then. 0: no more datagrams, or READS_MAX was reached. */
EXPORT size_t fastpath_receive(struct fastpath *path, uint8_t *datagram, struct sockaddr_in6 *source) {
    path->now = monotonic();
    for (int reads = 0;; reads++) {
        while (path->in_at < path->in_length) {
            const uint8_t *data = path->in + path->in_at;
            size_t left = path->in_length - path->in_at, length = left < path->in_size ? left : path->in_size;
            path->in_at += length;
            if (!take(path, data, length, &path->source)) continue;
            end_run(&path->run);
            memcpy(datagram, data, length);
            *source = path->source;
            return length;
        }
        if (reads == READS_MAX || !receive_more(path)) break;
    }
    end_run(&path->run);
    return 0;
}

/* Whether Python should process a relayed datagram; 0 if it is forged or replayed. */
EXPORT int fastpath_admits(struct fastpath *path, const uint8_t *datagram, size_t length) {
    return take(path, datagram, length, NULL);
}

/* ---- configuration from Python ---- */

/* Why the fast path is unavailable; NULL if it is available. */
EXPORT const char *fastpath_why_not(void) { return load_crypto(); }

/* Remove all channels first. */
EXPORT void fastpath_close(struct fastpath *path) {
    uint8_t *const buffers[] = {path->burst.data, path->burst.segment, path->run.data, path->out, path->in, path->plain};
    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++) free(buffers[i]);
    free(path->routes);
    free(path->current);
    free(path);
}

/* `joins`: whether the socket supports UDP_SEGMENT. `prefix`: the fabric's IPv6 prefix (12 bytes), or NULL without
 * IPv6. Returns NULL if out of memory. */
EXPORT struct fastpath *fastpath_open(int tun, int udp, int joins, const uint8_t *prefix) {
    struct fastpath *path = calloc(1, sizeof *path);
    if (!path) return NULL;
    path->tun = path->run.device = tun;
    path->udp = udp;
    path->joins = joins;
    if (prefix) {
        path->has_ipv6 = 1;
        memcpy(path->prefix, prefix, sizeof path->prefix);
    }
    path->burst.data = calloc(1, DEVICE_BYTES_MAX); /* separate allocations, so that a sanitizer detects overruns */
    path->burst.segment = calloc(1, 1 + PACKET_BYTES_MAX);
    path->run.data = calloc(1, DEVICE_BYTES_MAX);
    path->out = calloc(1, OUT_BYTES);
    path->in = calloc(1, PACKET_BYTES_MAX);
    path->plain = calloc(1, DEVICE_BYTES_MAX);
    if (path->burst.data && path->burst.segment && path->run.data && path->out && path->in && path->plain) return path;
    fastpath_close(path);
    return NULL;
}

/* Routes each block of 256 addresses: `nodes[i]` owns `blocks[i]`. Returns 0, changing nothing, if out of memory. */
EXPORT int fastpath_route(struct fastpath *path, const uint32_t *blocks, const uint32_t *nodes, uint32_t count) {
    uint32_t size = 16, last = 0;
    if (count > 1u << 24) return 0;
    while (size < count * 2) size *= 2;
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i] != NOBODY && nodes[i] > last) last = nodes[i];
    struct route *routes = malloc(size * sizeof *routes);
    if (!routes) return 0;
    if (last >= path->node_count) {
        struct channel **current = realloc(path->current, (last + 1) * sizeof(struct channel *));
        if (!current) {
            free(routes);
            return 0;
        }
        memset(current + path->node_count, 0, (last + 1 - path->node_count) * sizeof *current);
        path->current = current;
        path->node_count = last + 1;
    }
    for (uint32_t i = 0; i < size; i++) routes[i] = (struct route){0, NOBODY};
    for (uint32_t i = 0; i < count; i++) {
        uint32_t at = place_of(blocks[i], size - 1);
        while (routes[at].node != NOBODY && routes[at].block != blocks[i]) at = (at + 1) & (size - 1);
        routes[at] = (struct route){blocks[i], nodes[i]};
    }
    free(path->routes);
    path->routes = routes;
    path->route_mask = size - 1;
    return 1;
}

/* Adds a session with a node, and handles its packets from number `first` on. Returns NULL if out of memory. */
EXPORT struct channel *fastpath_add(struct fastpath *path, uint32_t node, uint64_t first) {
    struct channel *channel = calloc(1, sizeof *channel);
    if (channel) {
        channel->owner = path;
        channel->node = node;
        channel->first = channel->expected = first;
        channel->largest = -1;
    }
    return channel;
}

/* Sets the send keys, then the receive keys (`set_keys`), of this phase. Returns 0 if libcrypto rejects them; the
 * channel must then be removed. */
EXPORT int fastpath_key(struct channel *channel, const uint8_t keys[2 * KEY_BYTES], int phase) {
    channel->phase = phase & 1;
    return set_keys(&channel->send, keys, 1) && set_keys(&channel->receive, keys + KEY_BYTES, 0);
}

/* Sets the peer's address and connection id. `address_length` 0: only Python can reach it. Returns 0 if too long. */
EXPORT int fastpath_at(struct channel *channel, const void *address, uint32_t address_length, const uint8_t *id, uint32_t id_length) {
    if (address_length > sizeof channel->address || id_length > PEER_ID_BYTES_MAX) return 0;
    memset(&channel->address, 0, sizeof channel->address);
    memcpy(&channel->address, address, address_length);
    memcpy(channel->peer_id, id, id_length);
    channel->address_length = address_length;
    channel->peer_id_length = (uint8_t)id_length;
    return 1;
}

/* Maps this connection id (8 bytes) to the session, or retires the id if `channel` is NULL. */
EXPORT int fastpath_name(struct fastpath *path, const uint8_t *id, struct channel *channel) {
    struct name **at = name_at(path, id), *name = *at;
    if (!channel) {
        if (name) *at = name->next;
        free(name);
        return 1;
    }
    if (!name) {
        if (!(name = calloc(1, sizeof *name))) return 0;
        memcpy(name->id, id, ID_BYTES);
        *at = name;
    }
    name->channel = channel;
    return 1;
}

/* Sets whether this channel carries the packets for its node. */
EXPORT void fastpath_choose(struct channel *channel, int chosen) {
    struct fastpath *path = channel->owner;
    if (channel->node >= path->node_count) return;
    if (chosen) path->current[channel->node] = channel;
    else if (path->current[channel->node] == channel) path->current[channel->node] = NULL;
}

/* The next session with packets to acknowledge, or NULL. A session is not returned again before `fastpath_taken`. */
EXPORT struct channel *fastpath_due(struct fastpath *path) {
    struct channel *channel = path->due;
    if (channel) path->due = channel->next_due;
    return channel;
}

static void leave_due(struct channel *channel) {
    struct channel **at = &channel->owner->due;
    channel->is_due = 0;
    while (*at && *at != channel) at = &(*at)->next_due;
    if (*at) *at = channel->next_due;
}

/* Moves the ranges to acknowledge into `ranges`, as half-open intervals of packet numbers. Returns their count. */
EXPORT unsigned fastpath_taken(struct channel *channel, struct range ranges[RANGES_MAX]) {
    unsigned count = channel->range_count;
    memcpy(ranges, channel->ranges, count * sizeof *ranges);
    channel->range_count = 0;
    if (channel->is_due) leave_due(channel);
    return count;
}

/* Removes the session. */
EXPORT void fastpath_remove(struct channel *channel) {
    struct fastpath *path = channel->owner;
    fastpath_choose(channel, 0);
    leave_due(channel);
    for (int i = 0; i < BUCKETS; i++)
        for (struct name **at = &path->names[i]; *at;) {
            struct name *name = *at;
            if (name->channel == channel) {
                *at = name->next;
                free(name);
            } else {
                at = &name->next;
            }
        }
    drop_keys(&channel->send);
    drop_keys(&channel->receive);
    free(channel);
}
