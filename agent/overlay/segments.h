/* The packet format of a TUN device with offloads. Each packet follows a `struct virtio_net_hdr`, and TCP packets
 * may exceed the link's MTU. They are segmented on the way out, and coalesced on the way in. */
#ifndef CLOUDLESS_SEGMENTS_H
#define CLOUDLESS_SEGMENTS_H

#include <stddef.h>
#include <stdint.h>

enum {
    OFFLOAD_BYTES = 10, /* struct virtio_net_hdr */
    PACKET_BYTES_MAX = 65535,
    DEVICE_BYTES_MAX = OFFLOAD_BYTES + PACKET_BYTES_MAX, /* the maximum size of one read or write */
};

/* One read from the device: a single packet, which may need segmenting. */
struct burst {
    uint8_t *data;     /* DEVICE_BYTES_MAX */
    uint8_t *segment;  /* the latest segment: 1 + PACKET_BYTES_MAX */
    size_t length, at; /* the packet's length, and the offset of its next segment */
    size_t ip_header, headers;
    size_t segment_bytes; /* TCP payload bytes per segment; 0: no segmenting */
    uint16_t count;
};

/* One write to the device: consecutive TCP segments, coalesced into one packet. */
struct run {
    int device;
    uint8_t *data; /* DEVICE_BYTES_MAX */
    size_t length, headers, segment_bytes;
    uint32_t next; /* sequence number */
};

/* Parses the `length` bytes that were read into `data`. Malformed input is dropped. */
void begin_burst(struct burst *burst, size_t length);

/* Finds the burst's next packet and returns its length, or 0 at the end. The byte before it may be overwritten. */
size_t next_packet(struct burst *burst, uint8_t **packet);

/* Writes a packet to the kernel, or holds it for coalescing until `end_run`. Overwrites OFFLOAD_BYTES before it. */
void deliver(struct run *run, uint8_t *packet, size_t length);
void end_run(struct run *run);

static inline uint16_t get16(const uint8_t *at) { return (uint16_t)(at[0] << 8 | at[1]); }

static inline uint32_t get32(const uint8_t *at) { return (uint32_t)get16(at) << 16 | get16(at + 2); }

static inline void put16(uint8_t *at, uint32_t value) {
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
}

static inline void put32(uint8_t *at, uint32_t value) {
    put16(at, value >> 16);
    put16(at + 2, value);
}

static inline int is_ipv6(const uint8_t *packet, size_t length) {
    return length >= 40 && packet[0] >> 4 == 6 && get16(packet + 4) + 40u == length;
}

static inline int is_ipv4(const uint8_t *packet, size_t length) {
    return length >= 20 && packet[0] >> 4 == 4 && get16(packet + 2) == length;
}

#endif
