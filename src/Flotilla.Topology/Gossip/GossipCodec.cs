using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Gossip;

/// <summary>Encodes and decodes gossip messages. Any bytes can be decoded safely. Pure and thread-safe.</summary>
/// <remarks>
/// Each message and each item in it is <i>sealed</i>: wrapped in an envelope with a checksum (<see cref="Seal"/>). The letters below are
/// the kinds that the envelopes name. Counts and lengths are varints, other integers are little-endian.
/// <code>
/// D digest       cluster:u64  salt:u64  bits:u8  2^bits × hash:u16
/// F difference   cluster:u64  bits:u8  count × bucket:u16  items
/// W news         cluster:u64  items
/// T table        cluster:u64  items                          the file (TableCodec)
/// S shard        as in DescriptorCodec
/// U users        number:varint  version:varint  content        a page of users and permissions, from format level 6 on
/// N node         as in NodeItem
/// items        = count × (length  sealed item of kind S, N or U)
/// </code>
/// D, F and W are messages, and S, U and N are the items that they carry. A digest hashes the sender's table of items into 2^bits buckets.
/// </remarks>
public static class GossipCodec
{
    /// <summary>The maximum size of a message in bytes. Only messages with a single item come close to it.</summary>
    public const int MaxBytes = 1 << 20;

    private const byte DigestKind = (byte)'D';
    private const byte DifferenceKind = (byte)'F';
    private const byte NewsKind = (byte)'W';

    // The sizes of the fixed fields at the start of each kind of message: the cluster id, the salt, and the number of bits.
    private const int NewsHeadBytes = sizeof(ulong);
    private const int DifferenceHeadBytes = sizeof(ulong) + sizeof(byte);
    private const int DigestHeadBytes = sizeof(ulong) + sizeof(ulong) + sizeof(byte);

    // The size of the shortest sealed item, including its length.
    private const int MinItemBytes = Seal.MinLength + 1;

    /// <summary>Seals a message.</summary>
    public static byte[] Encode(GossipMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        var to = new EncodedWriter();
        to.UInt64(message.ClusterId);
        byte kind;
        switch (message)
        {
            case GossipMessage.Digest(_, var table):
                kind = DigestKind;
                to.UInt64(table.Salt);
                to.Byte((byte)table.Bits);
                foreach (var hash in table.Hashes)
                {
                    to.UInt16(hash);
                }

                break;
            case GossipMessage.Difference(_, var bits, var buckets, var items):
                kind = DifferenceKind;
                to.Byte((byte)bits);
                to.Varint((uint)buckets.Length);
                foreach (var bucket in buckets)
                {
                    to.UInt16(bucket);
                }

                WriteItems(to, items);
                break;
            case GossipMessage.News(_, var items):
                kind = NewsKind;
                WriteItems(to, items);
                break;
            default:
                throw new ArgumentException($"There is no such message: {message.GetType()}.", nameof(message));
        }

        return Seal.Close(kind, to.Written.Span);
    }

    /// <summary>Encodes a message. A <c>News</c> message above half of <see cref="MaxBytes"/> is split into several, in order.</summary>
    public static List<byte[]> EncodeAll(GossipMessage message)
    {
        if (message is not GossipMessage.News { Items.Length: > 1 } news || LengthOf(news) <= MaxBytes / 2)
        {
            return [Encode(message)];
        }

        var half = news.Items.Length / 2;
        return [.. EncodeAll(news with { Items = news.Items[..half] }), .. EncodeAll(news with { Items = news.Items[half..] })];
    }

    /// <summary>The size of the result of <see cref="Encode"/>, in bytes.</summary>
    public static int LengthOf(GossipMessage message) => message switch
    {
        GossipMessage.Digest(_, var table) => Seal.LengthOf(DigestHeadBytes + (sizeof(ushort) * table.Hashes.Length)),
        GossipMessage.Difference(_, _, var buckets, var items) =>
            Seal.LengthOf(
                DifferenceHeadBytes + Encoded.VarintSize((uint)buckets.Length) + (sizeof(ushort) * buckets.Length)
                + Encoded.VarintSize((uint)items.Length) + items.Sum(LengthOf)),
        GossipMessage.News(_, var items) => Seal.LengthOf(NewsHeadBytes + Encoded.VarintSize((uint)items.Length) + items.Sum(LengthOf)),
    };

    /// <summary>The size of an item in a message, in bytes.</summary>
    internal static int LengthOf(GossipItem item) => Encoded.VarintSize((uint)item.Bytes.Length) + item.Bytes.Length;

    /// <summary>
    /// Opens a message. Invalid items are skipped, and <paramref name="problem"/> gives the reason. They may be of a later
    /// release, and must not affect the other items.
    /// </summary>
    /// <param name="bytes">Any bytes.</param>
    /// <param name="message">The message; null if it is invalid.</param>
    /// <param name="problem">The problem of the message or of the first skipped item; null if there is none.</param>
    /// <returns>Whether the message is valid.</returns>
    public static bool TryDecode(ReadOnlyMemory<byte> bytes, out GossipMessage? message, out string? problem)
    {
        message = null;
        if (bytes.Length > MaxBytes)
        {
            problem = $"it has more than {MaxBytes} bytes";
            return false;
        }

        string? itemProblem = null;
        message = Seal.Read(
            bytes, (byte kind, ref EncodedReader<MalformedBodyException> from) => Read(kind, ref from, out itemProblem), out problem);
        problem ??= itemProblem;
        return message is not null;
    }

    /// <summary>Writes the number of items and the items.</summary>
    internal static void WriteItems(EncodedWriter to, IReadOnlyCollection<GossipItem> items)
    {
        to.Varint((uint)items.Count);
        foreach (var item in items)
        {
            to.Bytes(item.Bytes.Span);
        }
    }

    /// <summary>Reads the output of <see cref="WriteItems"/>, and skips invalid items.</summary>
    internal static ImmutableArray<GossipItem> ReadItems(ref EncodedReader<MalformedBodyException> from, out string? itemProblem)
    {
        itemProblem = null;
        var count = from.Count(int.MaxValue, MinItemBytes);
        var items = ImmutableArray.CreateBuilder<GossipItem>(Math.Min(count, 1024));
        for (var i = 0; i < count; i++)
        {
            var bytes = from.Take((int)from.Varint(DescriptorCodec.MaxBytes));
            var item = TryOpenItem(bytes, out var problem);
            if (item is null)
            {
                itemProblem ??= "an item was left out: " + problem;
                continue;
            }

            items.Add(item);
        }

        return items.ToImmutable();
    }

    /// <summary>Decodes one item, whose first byte is its kind. Returns null and the reason if it is invalid.</summary>
    private static GossipItem? TryOpenItem(ReadOnlyMemory<byte> bytes, out string? problem)
    {
        if (bytes.IsEmpty)
        {
            problem = "it ends too early";
            return null;
        }

        return bytes.Span[0] switch
        {
            NodeItem.Kind => NodeItem.TryOpen(bytes, out problem),
            AccessPage.Kind => AccessPage.TryOpen(bytes, out problem),
            _ => ShardItem.TryOpen(bytes, out problem),
        };
    }

    private static GossipMessage Read(byte kind, ref EncodedReader<MalformedBodyException> from, out string? itemProblem)
    {
        from.Require(kind is DigestKind or DifferenceKind or NewsKind, "it is no message of gossip");
        var cluster = from.UInt64();
        itemProblem = null;
        return kind switch
        {
            DigestKind => ReadDigest(cluster, ref from),
            DifferenceKind => ReadDifference(cluster, ref from, out itemProblem),
            _ => new GossipMessage.News(cluster, ReadItems(ref from, out itemProblem)),
        };
    }

    private static byte ReadBucketBits(ref EncodedReader<MalformedBodyException> from)
    {
        var bits = from.Byte();
        from.Require(bits is >= TableDigest.MinBits and <= TableDigest.MaxBits, "it has no such number of buckets");
        return bits;
    }

    private static GossipMessage.Digest ReadDigest(ulong cluster, ref EncodedReader<MalformedBodyException> from)
    {
        var salt = from.UInt64();
        var bits = ReadBucketBits(ref from);
        var hashes = new ushort[1 << bits];
        for (var i = 0; i < hashes.Length; i++)
        {
            hashes[i] = from.UInt16();
        }

        return new GossipMessage.Digest(cluster, new TableDigest(salt, bits, ImmutableArray.Create(hashes)));
    }

    private static GossipMessage.Difference ReadDifference(
        ulong cluster, ref EncodedReader<MalformedBodyException> from, out string? itemProblem)
    {
        var bits = ReadBucketBits(ref from);
        var bucketCount = 1 << bits;
        var buckets = new ushort[from.Count(bucketCount, minBytes: sizeof(ushort))];
        for (var i = 0; i < buckets.Length; i++)
        {
            buckets[i] = from.UInt16();
            var isInOrder = i == 0 || buckets[i] > buckets[i - 1];
            from.Require(buckets[i] < bucketCount && isInOrder, "its buckets are out of order");
        }

        return new GossipMessage.Difference(cluster, bits, ImmutableArray.Create(buckets), ReadItems(ref from, out itemProblem));
    }
}
