using Flotilla.Primitives;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Access;

/// <summary>
/// One page of the cluster's users and permissions. That data is split into numbered pages (<see cref="AccessPages"/>), and gossip spreads
/// each page separately. So a change of one user sends a few KiB, and not all users. A page is always replaced as a whole. Immutable.
/// </summary>
public sealed class AccessPage : GossipItem
{
    /// <summary>The longest content, in bytes.</summary>
    public const int MaxContentBytes = 192 * 1024;

    internal const byte Kind = (byte)'U';

    private AccessPage(int number, ulong version, byte[] bytes, ReadOnlyMemory<byte> content)
        : base(bytes, StableHash.Mix(((ulong)number << 8) | Kind))
    {
        Number = number;
        Version = version;
        Content = content;
    }

    /// <summary>The number, 0 to <see cref="AccessPages.Count"/> - 1.</summary>
    public int Number { get; }

    /// <summary>1 or more, and one more with each change.</summary>
    public ulong Version { get; }

    /// <summary>The content of the page. It is opaque to all layers below the node.</summary>
    public ReadOnlyMemory<byte> Content { get; }

    /// <summary>Creates a page, and encodes it with a checksum for gossip.</summary>
    public static AccessPage Of(int number, ulong version, ReadOnlySpan<byte> content)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)number, (uint)AccessPages.Count, nameof(number));
        ArgumentOutOfRangeException.ThrowIfZero(version);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(content.Length, MaxContentBytes, nameof(content));
        var to = new EncodedWriter(content.Length + 32);
        to.Varint((uint)number);
        to.Varint(version);
        to.Append(content);
        var bytes = Seal.Close(Kind, to.Written.Span);

        // The content is the last field before the checksum. The page refers to it there, instead of keeping a second copy.
        var contentStart = bytes.Length - Seal.ChecksumBytes - content.Length;
        return new AccessPage(number, version, bytes, bytes.AsMemory(contentStart, content.Length));
    }

    /// <summary>Verifies and decodes an encoded page, and copies its bytes. Returns null and the reason if it is invalid.</summary>
    public static AccessPage? TryOpen(ReadOnlyMemory<byte> bytes, out string? problem)
    {
        var copy = bytes.ToArray();
        return Seal.Read(
            copy,
            (byte kind, ref EncodedReader<MalformedBodyException> from) =>
            {
                from.Require(kind == Kind, "it is no page of users");
                var number = (int)from.Varint(AccessPages.Count - 1);
                var version = from.Varint(ulong.MaxValue);
                from.Require(version > 0 && from.Remaining <= MaxContentBytes, "a page of users has no version, or is too long");
                return new AccessPage(number, version, copy, from.Take(from.Remaining));
            },
            out problem);
    }

    internal override bool IsOfSame(GossipItem other) => other is AccessPage page && page.Number == Number;

    /// <summary>The higher version wins. Should equal versions differ by mistake, the bytes decide, so that all nodes agree.</summary>
    internal override int CompareTo(GossipItem other)
    {
        var byVersion = Version.CompareTo(((AccessPage)other).Version);
        return byVersion == 0 ? Bytes.Span.SequenceCompareTo(other.Bytes.Span) : byVersion;
    }
}
