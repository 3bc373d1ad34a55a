using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Records;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Encodes the log entries that start and end a <em>register epoch</em>: a period in which a shard runs in a leaderless mode (quorum or
/// async), and writes bypass its log. Each entry holds one <see cref="EpochStep"/>.
/// <para>The payload is on disk and on the wire, so the format is versioned and append-only. The first byte distinguishes it from commands
/// (<see cref="CommandCodec"/>) and steps of moves (<see cref="ShardLogCodec"/>). It has no timestamp, because log time is paused during an
/// epoch.</para>
/// </summary>
/// <remarks>
/// <code>
/// payload = format:u8 (0x82)  kind:u8   by kind
///    1 Open      configuration:varint (an index)  kind:u8 (0 quorum, 1 async)  voters
///    2 Seal      epoch:varint  next:u8 (a mode; 0: it stays)
///    3 Merge     epoch:varint  isLast:u8 (0, 1)  count:varint  count × item, in the order of their keys, each once
///    4 Reopen    epoch:varint
///    5 Merge     epoch:varint  voters  count:varint  count × item: the last part, and these voters were not read
/// voters  = count:varint (1 to 64)  count × node:bytes, in order, each once
/// </code>
/// Items are as in <c>RegisterEncoding</c>. One step has exactly one encoding, and the decoder accepts nothing else.
/// </remarks>
public static class EpochStepCodec
{
    /// <summary>The first byte.</summary>
    public const byte Format = 0x82;

    /// <summary>The most voters of an epoch.</summary>
    internal const int MaxVoters = 64;

    // The second byte, which says what kind of step follows.
    private const byte OpenTag = 1;
    private const byte SealTag = 2;
    private const byte MergeTag = 3;
    private const byte ReopenTag = 4;
    private const byte MergeWithLostVotersTag = 5;

    /// <summary>Whether an entry's payload is an epoch step.</summary>
    public static bool IsStep(ReadOnlySpan<byte> payload) => !payload.IsEmpty && payload[0] == Format;

    /// <summary>Encodes a step into a new buffer. The buffer becomes an entry's payload, so it must never change.</summary>
    /// <param name="step">The step.</param>
    /// <param name="configuration">For an Open, <see cref="StateMachine.ConfigurationIndex"/> of the leader that
    /// proposes it, so that the Open has no effect if the voters have changed. Ignored for other steps.</param>
    public static byte[] Encode(EpochStep step, LogIndex configuration = default)
    {
        ArgumentNullException.ThrowIfNull(step);
        var initialCapacity = step is EpochStep.Merge merge ? RegisterEncoding.CostOf(merge.Items) : 128;
        var writer = new EncodedWriter(initialCapacity);
        writer.Byte(Format);
        writer.Byte(step switch
        {
            EpochStep.Open => OpenTag,
            EpochStep.Seal => SealTag,
            EpochStep.Merge { Lost.Count: 0 } => MergeTag,
            EpochStep.Merge => MergeWithLostVotersTag,
            EpochStep.Reopen => ReopenTag,
        });
        switch (step)
        {
            case EpochStep.Open s:
                writer.Varint(configuration.Value);
                writer.Byte((byte)s.Kind);
                writer.Voters(s.Voters);
                break;
            case EpochStep.Seal s:
                writer.Epoch(s.Epoch);
                writer.Mode(s.Next);
                break;
            case EpochStep.Merge { Lost.Count: 0 } s:
                writer.Epoch(s.Epoch);
                writer.Flag(s.IsLast);
                writer.Items(s.Items);
                break;
            case EpochStep.Merge s:
                writer.Epoch(s.Epoch);
                writer.Voters(s.Lost);
                writer.Items(s.Items);
                break;
            case EpochStep.Reopen s:
                writer.Epoch(s.Epoch);
                break;
            default:
                throw new InvalidOperationException($"{step.GetType().Name} is not encoded.");
        }

        return writer.ToArray();
    }

    /// <summary>Decodes a step. Items are slices of <paramref name="payload"/>, which must never change.</summary>
    /// <returns>The step and, for an Open, the index of the configuration that its leader saw.</returns>
    /// <exception cref="MalformedPayloadException">The payload is not exactly one step.</exception>
    public static (EpochStep Step, LogIndex Configuration) Decode(ReadOnlyMemory<byte> payload)
    {
        var reader = new EncodedReader<MalformedPayloadException>(payload);
        var format = reader.Byte();
        reader.Require(format == Format, $"the format of an epoch's step is {format}, and this program knows {Format}");
        var kind = reader.Byte();
        LogIndex configuration = default;
        EpochStep step;
        switch (kind)
        {
            case OpenTag:
                configuration = reader.Index();
                var registerKind = reader.Kind();
                step = new EpochStep.Open(registerKind, reader.Voters());
                break;
            case SealTag:
                var epoch = reader.Epoch();
                step = new EpochStep.Seal(epoch, reader.Mode());
                break;
            case MergeTag or MergeWithLostVotersTag:
                step = ReadMerge(ref reader, hasLostVoters: kind == MergeWithLostVotersTag);
                break;
            case ReopenTag:
                step = new EpochStep.Reopen(reader.Epoch());
                break;
            default:
                throw new MalformedPayloadException($"there is no epoch's step of kind {kind}", reader.At - 1);
        }

        reader.Require(reader.Remaining == 0, "bytes follow the step");
        return (step, configuration);
    }

    internal static void Voters(this EncodedWriter writer, IReadOnlyList<string> voters)
    {
        writer.Varint((uint)voters.Count);
        foreach (var voter in voters)
        {
            writer.Node(new NodeId(voter));
        }
    }

    internal static IReadOnlyList<string> Voters<T>(ref this EncodedReader<T> reader, int atLeast = 1)
        where T : IMalformed
    {
        var count = reader.Int32(atLeast, MaxVoters);
        if (count == 0)
        {
            return [];
        }

        var voters = new List<string>();
        for (; count > 0; count--)
        {
            var voter = reader.Node().Value;
            reader.Require(voters.Count == 0 || string.CompareOrdinal(voters[^1], voter) < 0, "voters are not in order");
            voters.Add(voter);
        }

        return voters;
    }

    internal static RegisterKind Kind<T>(ref this EncodedReader<T> reader)
        where T : IMalformed
    {
        var kind = (RegisterKind)reader.Byte();
        reader.Require(kind is RegisterKind.Quorum or RegisterKind.Async, "there is no such kind of an epoch");
        return kind;
    }

    internal static void Mode(this EncodedWriter writer, ShardMode? mode) => writer.Byte(mode is { } named ? (byte)named : (byte)0);

    /// <summary>A mode; null for 0.</summary>
    internal static ShardMode? Mode<T>(ref this EncodedReader<T> reader)
        where T : IMalformed
    {
        var mode = reader.Byte();
        reader.Require(mode <= (byte)ShardMode.Async, "there is no such mode");
        return mode == 0 ? null : (ShardMode)mode;
    }

    // Refuses items that the records could not store. In a log, such an item would stop every replica, again after each start.
    private static EpochStep.Merge ReadMerge(ref EncodedReader<MalformedPayloadException> reader, bool hasLostVoters)
    {
        var epoch = reader.Epoch();
        var lost = hasLostVoters ? reader.Voters() : [];
        var isLast = hasLostVoters || reader.Flag(); // Only the last Merge lists lost voters, so it has no flag.
        var items = reader.Items();
        for (var i = 0; i < items.Count; i++)
        {
            reader.Require(items[i].Key.Length <= ExpiryIndex.MaxKeyBytes, "a key is too long");
            reader.Require(!items[i].Stamp.IsNone, "an item has no version");
            reader.Require(i == 0 || items[i].Key.Span.SequenceCompareTo(items[i - 1].Key.Span) > 0, "keys are not in order");
        }

        return new EpochStep.Merge(epoch, items, isLast) { Lost = lost };
    }
}
