using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Encodes two things for a shard's snapshot (docs/internals/storage.md): the index of the last membership change, and the state of the
/// <em>register epoch</em>. A register epoch is a period in a leaderless mode (quorum or async), which log entries start and end. Equal
/// states give equal bytes.
/// <para>A register epoch is identified by a log index. Its <em>origin</em> is the index of the entry that first opened it. Once it is
/// <em>sealed</em>, it accepts no more writes. The <em>mode epoch</em> is something else: a counter in each record's version.</para>
/// </summary>
/// <remarks><code>
/// epochs  = configuration:varint (an index)  isJoint:u8 (0, 1)  modeEpoch:varint  epoch:varint
///           if that is not 0: origin:varint  kind:u8  isSealed:u8 (0, 1)  next:u8 (a mode; 0: none)  voters
///           lost (from image format 6 on)
/// lost    = voters, 0 to 64 of them
/// </code>The rest is as in <see cref="EpochStepCodec"/>.</remarks>
internal static class EpochStateCodec
{
    private const byte FirstFormatWithLostVoters = 6;

    public static byte[] Encode(EpochState state, LogIndex configuration, bool isJoint)
    {
        var writer = new EncodedWriter(64);
        writer.Varint(configuration.Value);
        writer.Flag(isJoint);
        writer.Varint(state.ModeEpoch);
        writer.Epoch(state.Epoch);
        if (state.IsRunning)
        {
            writer.Epoch(state.Origin);
            writer.Byte((byte)state.Kind);
            writer.Flag(state.IsSealed);
            writer.Mode(state.Next);
            writer.Voters(state.Voters);
        }

        writer.Voters(state.Lost);
        return writer.ToArray();
    }

    /// <summary>Decodes the output of <see cref="Encode"/>, from an image of the state after <paramref name="applied"/>.</summary>
    public static (EpochState State, LogIndex Configuration, bool IsJoint) Decode(
        ReadOnlyMemory<byte> bytes, LogIndex applied, byte format)
    {
        var reader = new EncodedReader<MalformedImageException>(bytes);
        var configuration = new LogIndex(reader.Varint(applied.Value));
        var isJoint = reader.Flag();
        var state = EpochState.None with
        {
            ModeEpoch = (uint)reader.Varint(uint.MaxValue),
            Epoch = new RegisterEpoch(reader.Varint(applied.Value))
        };
        if (state.IsRunning)
        {
            var origin = new RegisterEpoch(reader.Varint(state.Epoch.Value));
            var kind = reader.Kind();
            var isSealed = reader.Flag();
            var next = reader.Mode();
            var wasOpened = origin != RegisterEpoch.None && state.ModeEpoch > 0;
            var isNextModeValid = isSealed || next is null; // Only the seal names the mode that follows.
            reader.Require(wasOpened && isNextModeValid, "an epoch runs that nothing began");
            state = state with { Origin = origin, Kind = kind, IsSealed = isSealed, Next = next, Voters = reader.Voters() };
        }

        if (format >= FirstFormatWithLostVoters)
        {
            state = state with { Lost = reader.Voters(atLeast: 0) };
        }

        reader.Require(reader.Remaining == 0, "bytes follow the epochs");
        return (state, configuration, isJoint);
    }
}
