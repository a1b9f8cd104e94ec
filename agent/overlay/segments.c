#include "segments.h"

#include <string.h>
#include <unistd.h>

enum { TCP = 6, UDP = 17, FIN = 0x01, PSH = 0x08, ACK = 0x10, CWR = 0x80 };
enum { NEEDS_CHECKSUM = 1, CUT_IPV4 = 1, CUT_IPV6 = 4 }; /* flags and kinds of a struct virtio_net_hdr */

static int is_of_ipv6(const uint8_t *packet) { return packet[0] >> 4 == 6; }

/* The length of the IP header, without options or extensions. */
static size_t ip_bytes(const uint8_t *packet) { return is_of_ipv6(packet) ? 40 : 20; }

static uint8_t protocol_of(const uint8_t *packet) { return packet[is_of_ipv6(packet) ? 6 : 9]; }

/* The sum of 16-bit words (RFC 1071), in the byte order of the machine. */
static uint64_t sum_words(const uint8_t *data, size_t length, uint64_t sum) {
    uint32_t word;
    for (; length >= 4; data += 4, length -= 4) {
        memcpy(&word, data, 4);
        sum += word;
    }
    word = 0;
    memcpy(&word, data, length);
    return sum + word;
}

static uint16_t fold(uint64_t sum) {
    while (sum >> 16) sum = (sum & 0xffff) + (sum >> 16);
    return (uint16_t)sum;
}

static void put_checksum(uint8_t *at, uint64_t sum) {
    uint16_t value = (uint16_t)~fold(sum);
    memcpy(at, &value, sizeof value);
}

/* The sum of TCP's pseudo-header (RFC 9293, 3.1; RFC 8200, 8.1). */
static uint64_t sum_pseudo_header(const uint8_t *packet, size_t segment_length) {
    uint8_t rest[4] = {0, TCP};
    put16(rest + 2, (uint32_t)segment_length);
    return sum_words(rest, 4, is_of_ipv6(packet) ? sum_words(packet + 8, 32, 0) : sum_words(packet + 12, 8, 0));
}

/* Sets the IP header fields that depend on the packet's length. */
static void put_length(uint8_t *packet, size_t length) {
    if (is_of_ipv6(packet)) {
        put16(packet + 4, (uint32_t)length - 40);
        return;
    }
    put16(packet + 2, (uint32_t)length);
    memset(packet + 10, 0, 2);
    put_checksum(packet + 10, sum_words(packet, (packet[0] & 15) * 4u, 0));
}

void begin_burst(struct burst *burst, size_t length) {
    uint8_t *packet = burst->data + OFFLOAD_BYTES;
    uint16_t offload[5]; /* flags and kind, header length, segment size, checksum start, checksum offset */
    burst->length = burst->at = burst->segment_bytes = 0;
    if (length <= OFFLOAD_BYTES) return;
    length -= OFFLOAD_BYTES;
    memcpy(offload, burst->data, sizeof offload);
    uint8_t flags = burst->data[0], kind = burst->data[1] & 0x7f;
    if (kind == 0) {
        size_t from = offload[3], place = from + offload[4];
        if (flags & NEEDS_CHECKSUM) {
            if (from >= length || place + 2 > length) return;
            put_checksum(packet + place, sum_words(packet + from, length - from, 0));
            if (protocol_of(packet) == UDP && !packet[place] && !packet[place + 1]) put16(packet + place, 0xffff);
        }
    } else {
        size_t ip_header = is_of_ipv6(packet) ? 40 : (packet[0] & 15) * 4u, headers;
        if (!(kind == CUT_IPV4 && is_ipv4(packet, length)) && !(kind == CUT_IPV6 && is_ipv6(packet, length))) return;
        if (ip_header < 20 || protocol_of(packet) != TCP || length < ip_header + 20) return;
        headers = ip_header + (packet[ip_header + 12] >> 4) * 4u;
        if (headers < ip_header + 20 || headers >= length || !offload[2]) return;
        burst->ip_header = ip_header;
        burst->headers = burst->at = headers;
        burst->segment_bytes = offload[2];
        burst->count = 0;
    }
    burst->length = length;
}

size_t next_packet(struct burst *burst, uint8_t **packet) {
    uint8_t *whole = burst->data + OFFLOAD_BYTES, *cut = burst->segment + 1;
    size_t left = burst->length - burst->at, ip = burst->ip_header, headers = burst->headers;
    if (!left) return 0;
    if (!burst->segment_bytes) {
        burst->at = burst->length;
        *packet = whole;
        return left;
    }
    size_t payload = left < burst->segment_bytes ? left : burst->segment_bytes;
    memcpy(cut, whole, headers);
    memcpy(cut + headers, whole + burst->at, payload);
    if (!is_of_ipv6(cut)) put16(cut + 4, get16(whole + 4) + burst->count);
    put_length(cut, headers + payload);
    put32(cut + ip + 4, get32(whole + ip + 4) + (uint32_t)(burst->at - headers));
    if (payload < left) cut[ip + 13] &= (uint8_t)~(FIN | PSH);     /* only the last segment keeps FIN and PSH */
    if (burst->count++) cut[ip + 13] &= (uint8_t)~CWR; /* only the first segment keeps CWR */
    burst->at += payload;
    memset(cut + ip + 16, 0, 2);
    put_checksum(cut + ip + 16, sum_words(cut + ip, headers + payload - ip, sum_pseudo_header(cut, headers + payload - ip)));
    *packet = cut;
    return headers + payload;
}

/* The header length of a TCP segment that can be coalesced; 0 for any other packet. The kernel does not verify the
 * checksum of a coalesced packet, so it is verified here. */
static size_t joinable(const uint8_t *packet, size_t length) {
    const size_t ip = ip_bytes(packet);
    const uint8_t *tcp = packet + ip;
    if (length <= ip + 20 || protocol_of(packet) != TCP) return 0;
    if (!is_of_ipv6(packet) && (packet[0] != 0x45 || get16(packet + 6) & 0x3fff)) return 0;
    size_t headers = ip + (tcp[12] >> 4) * 4u;
    if (headers < ip + 20 || headers >= length || (tcp[13] & ~PSH) != ACK) return 0;
    return fold(sum_words(tcp, length - ip, sum_pseudo_header(packet, length - ip))) == 0xffff ? headers : 0;
}

/* Whether two packets have the same source, destination and forwarding fields. */
static int is_alike(const uint8_t *one, const uint8_t *other) {
    if (is_of_ipv6(one)) return !memcmp(one, other, 4) && !memcmp(one + 6, other + 6, 34);
    return one[0] == other[0] && one[1] == other[1] && one[6] == other[6] && one[8] == other[8] &&
           !memcmp(one + 12, other + 12, 8);
}

/* Whether a segment continues the run: the next bytes of the same connection, with the same headers. */
static int continues(const struct run *run, const uint8_t *packet, size_t headers, size_t length) {
    const uint8_t *first = run->data + OFFLOAD_BYTES;
    const size_t ip = ip_bytes(packet);
    const uint8_t *tcp = packet + ip, *before = first + ip;
    return headers == run->headers && is_alike(packet, first) && get32(tcp + 4) == run->next &&
           length - headers <= run->segment_bytes && run->length + length - headers <= PACKET_BYTES_MAX &&
           !memcmp(tcp, before, 4) && !memcmp(tcp + 8, before + 8, 5) && !memcmp(tcp + 14, before + 14, 2) &&
           !memcmp(tcp + 20, before + 20, headers - ip - 20);
}

static void write_packet(struct run *run, uint8_t *with_offload, size_t length) {
    ssize_t ignored = write(run->device, with_offload, OFFLOAD_BYTES + length); /* a packet that the kernel rejects is lost */
    (void)ignored;
}

void end_run(struct run *run) {
    uint8_t *whole = run->data + OFFLOAD_BYTES;
    const size_t length = run->length, ip = ip_bytes(whole);
    if (!length) return;
    run->length = 0;
    memset(run->data, 0, OFFLOAD_BYTES);
    if (length > run->headers + run->segment_bytes) {
        const uint16_t offload[4] = {(uint16_t)run->headers, (uint16_t)run->segment_bytes, (uint16_t)ip, 16};
        const uint16_t sum = fold(sum_pseudo_header(whole, length - ip)); /* the kernel adds the rest */
        run->data[0] = NEEDS_CHECKSUM;
        run->data[1] = is_of_ipv6(whole) ? CUT_IPV6 : CUT_IPV4;
        memcpy(run->data + 2, offload, sizeof offload);
        memcpy(whole + ip + 16, &sum, sizeof sum);
        put_length(whole, length);
    }
    write_packet(run, run->data, length);
}

void deliver(struct run *run, uint8_t *packet, size_t length) {
    uint8_t *whole = run->data + OFFLOAD_BYTES;
    size_t headers = joinable(packet, length);
    if (run->length && (!headers || !continues(run, packet, headers, length))) end_run(run);
    if (!headers) {
        memset(packet - OFFLOAD_BYTES, 0, OFFLOAD_BYTES);
        write_packet(run, packet - OFFLOAD_BYTES, length);
        return;
    }
    const size_t payload = length - headers, ip = ip_bytes(packet);
    if (!run->length) {
        memcpy(whole, packet, headers);
        run->length = run->headers = headers;
        run->segment_bytes = payload;
        run->next = get32(packet + ip + 4);
    }
    memcpy(whole + run->length, packet + headers, payload);
    run->length += payload;
    run->next += (uint32_t)payload;
    whole[ip + 13] |= packet[ip + 13] & PSH;
    if (payload < run->segment_bytes || packet[ip + 13] & PSH) end_run(run);
}
