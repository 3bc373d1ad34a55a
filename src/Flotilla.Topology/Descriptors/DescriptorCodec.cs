using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Encodes and decodes a <see cref="ShardDescriptor"/>, the state that a shard's leader publishes by gossip. Any bytes can be decoded
/// safely. Pure and thread-safe.
/// </summary>
/// <remarks>
/// <para>A descriptor is <i>sealed</i>: wrapped in an envelope with a checksum (<see cref="Seal"/>), with the kind 'S'. Numbers are varints
/// unless a type is given.
/// <see cref="TextEncoding"/> describes texts.</para>
/// <code>
/// body     = shard  group:u64  term  index  state:u8  mode:u8  weight (always 100)  leader:text  configurationIndex
///            voters:members  learners:members  inSync (a bit for each voter)  count × former  ringDigest:u64
///            slots (SlotEpochsCodec)  optional fields (DescriptorFields)
/// members  = count × (node:text  http:text  rpc:text  resp:text  clusterResp:text), ordered by node
/// former   = node:text  incarnation:u64           a member that was removed
/// </code>
/// <para>A descriptor of three replicas takes about 0.4 KB, or up to 2.2 KB with ring version 1.</para>
/// </remarks>
public static class DescriptorCodec
{
    /// <summary>The first byte of a sealed descriptor.</summary>
    internal const byte Kind = (byte)'S';

    /// <summary>The value of the field in which old releases had the shard's weight on the ring. No command ever set it.</summary>
    private const int Weight = 100;

    /// <summary>The highest shard number.</summary>
    public const int MaxShard = 1 << 20;

    /// <summary>The maximum number of members of a shard.</summary>
    public const int MaxMembers = 64;

    /// <summary>The maximum number of removed members in a descriptor.</summary>
    public const int MaxFormer = 32;

    /// <summary>The maximum number of moves per direction in a descriptor. Others are left out.</summary>
    public const int MaxMoves = 64;

    /// <summary>The longest node id, in characters.</summary>
    public const int MaxNodeId = 255;

    /// <summary>The longest address, in characters.</summary>
    public const int MaxAddress = 300;

    /// <summary>The longest document of users and permissions in a descriptor, in bytes.</summary>
    public const int MaxAccess = 64 * 1024;

    /// <summary>The format level from which on users and permissions are in pages, and not in descriptors.</summary>
    public const int AccessPagesLevel = 6;

    /// <summary>The maximum size of a sealed descriptor in bytes. Real ones have a few hundred bytes to a few KiB.</summary>
    public const int MaxBytes = 256 * 1024;

    /// <summary>Seals a descriptor.</summary>
    /// <exception cref="ArgumentException">The descriptor is invalid; the message says why.</exception>
    public static byte[] Encode(ShardDescriptor descriptor)
    {
        ArgumentNullException.ThrowIfNull(descriptor);
        if (DescriptorRules.RefusalOf(descriptor) is { } problem)
        {
            throw new ArgumentException($"The descriptor of shard {descriptor.Key} cannot be published: {problem}.", nameof(descriptor));
        }

        var to = new EncodedWriter();
        to.Varint((uint)descriptor.Key.Shard.Value);
        to.UInt64(descriptor.Key.Group);
        to.Varint(descriptor.Version.Term);
        to.Varint(descriptor.Version.Index);
        to.Byte((byte)descriptor.State);
        to.Byte((byte)descriptor.Mode);
        to.Varint(Weight);
        to.Text(descriptor.Leader, MaxNodeId);
        to.Varint(descriptor.ConfigurationIndex);
        WriteMembers(to, descriptor.Voters);
        WriteMembers(to, descriptor.Learners);
        to.Varint(InSyncBitsOf(descriptor));
        to.Varint((uint)descriptor.Former.Length);
        foreach (var former in descriptor.Former)
        {
            to.Text(former.Node, MaxNodeId);
            to.UInt64(former.Incarnation);
        }

        to.UInt64(descriptor.RingDigest);
        SlotEpochsCodec.Write(to, descriptor.Slots);
        DescriptorFields.Write(to, descriptor);
        return Seal.Close(Kind, to.Written.Span);
    }

    /// <summary>Opens a sealed descriptor.</summary>
    /// <param name="bytes">Any bytes.</param>
    /// <param name="descriptor">The descriptor; null if the bytes are invalid.</param>
    /// <param name="problem">The reason, to follow "it is refused: "; null if the bytes are valid.</param>
    public static bool TryDecode(ReadOnlyMemory<byte> bytes, out ShardDescriptor? descriptor, out string? problem)
    {
        descriptor = null;
        if (bytes.Length > MaxBytes)
        {
            problem = $"it has more than {MaxBytes} bytes";
            return false;
        }

        var decoded = Seal.Read(bytes, Read, out problem);
        problem ??= DescriptorRules.RefusalOf(decoded!);
        if (problem is not null)
        {
            return false;
        }

        descriptor = decoded;
        return true;
    }

    /// <summary>Writes four addresses, each as a text.</summary>
    internal static void WriteAddresses(EncodedWriter to, NodeAddresses addresses)
    {
        to.Text(addresses.Http, MaxAddress);
        to.Text(addresses.Rpc, MaxAddress);
        to.Text(addresses.Resp, MaxAddress);
        to.Text(addresses.RespCluster, MaxAddress);
    }

    /// <summary>Reads the output of <see cref="WriteAddresses"/>.</summary>
    internal static NodeAddresses ReadAddresses(ref EncodedReader<MalformedBodyException> from) =>
        new(from.Text(MaxAddress), from.Text(MaxAddress), from.Text(MaxAddress), from.Text(MaxAddress));

    private static ShardDescriptor Read(byte kind, ref EncodedReader<MalformedBodyException> from)
    {
        from.Require(kind == Kind, "it is no descriptor");
        var key = new ShardKey(new ShardId((int)from.Varint(MaxShard)), from.UInt64());
        var version = new DescriptorVersion(from.Varint(ulong.MaxValue), from.Varint(ulong.MaxValue));
        var state = (ShardState)from.Byte();
        var mode = (ShardMode)from.Byte();
        from.Require(from.Varint(Weight) == Weight, "its shard has a weight");
        var leader = from.Text(MaxNodeId);
        var configurationIndex = from.Varint(ulong.MaxValue);
        var voters = ReadMembers(ref from);
        var learners = ReadMembers(ref from);
        var inSyncBits = from.Varint(ulong.MaxValue);

        // No bit may be set beyond the last voter. With 64 voters all bits are valid, and C# would treat a shift by 64 as one by 0.
        from.Require(voters.Length == MaxMembers || inSyncBits >> voters.Length == 0, "who is in sync does not vote");
        var former = new FormerMember[from.Count(MaxFormer, minBytes: 10)];
        for (var i = 0; i < former.Length; i++)
        {
            former[i] = new FormerMember(from.Name(MaxNodeId), from.UInt64());
        }

        var ringDigest = from.UInt64();
        var slots = SlotEpochsCodec.Read(ref from);
        var withoutOptionalFields = new ShardDescriptor
        {
            Key = key,
            Version = version,
            State = state,
            Mode = mode,
            Leader = leader,
            ConfigurationIndex = configurationIndex,
            Voters = voters,
            Learners = learners,
            InSync = [.. voters.Where((_, i) => (inSyncBits & (1UL << i)) != 0).Select(voter => voter.Node)],
            Former = ImmutableArray.Create(former),
            RingDigest = ringDigest,
            Slots = slots,
        };
        return DescriptorFields.Read(ref from, withoutOptionalFields);
    }

    private static void WriteMembers(EncodedWriter to, ImmutableArray<ShardMember> members)
    {
        to.Varint((uint)members.Length);
        foreach (var member in members)
        {
            to.Text(member.Node, MaxNodeId);
            WriteAddresses(to, member.Addresses);
        }
    }

    private static ImmutableArray<ShardMember> ReadMembers(ref EncodedReader<MalformedBodyException> from)
    {
        var members = new ShardMember[from.Count(MaxMembers, minBytes: 6)];
        for (var i = 0; i < members.Length; i++)
        {
            members[i] = new ShardMember(from.Name(MaxNodeId), ReadAddresses(ref from));
        }

        return ImmutableArray.Create(members);
    }

    private static ulong InSyncBitsOf(ShardDescriptor descriptor)
    {
        var mask = 0UL;
        for (var i = 0; i < descriptor.Voters.Length; i++)
        {
            mask |= descriptor.InSync.Contains(descriptor.Voters[i].Node, StringComparer.Ordinal) ? 1UL << i : 0;
        }

        return mask;
    }
}
