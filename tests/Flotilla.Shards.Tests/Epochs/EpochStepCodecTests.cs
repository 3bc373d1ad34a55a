using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.Records;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>Encodes steps of register epochs in entries, and the epoch state in images.</summary>
public sealed class EpochStepCodecTests
{
    private static readonly RegisterEpoch Epoch = new(300);
    private static readonly LogIndex Configuration = new(200);
    private static readonly Stamp Plain = new(new Version(1, 2, 300, Stamp.SubOf(new Voter(1), 3)), Expired: false);
    private static readonly Item Value = Item.Of("k"u8.ToArray(), Plain, "v"u8.ToArray(), 1000);
    private static readonly Item Gone = Item.Gone("m"u8.ToArray(), Plain with { Expired = true });

    private static EpochStep[] Steps() =>
    [
        new EpochStep.Open(RegisterKind.Async, ["a", "b", "c"]),
        new EpochStep.Seal(Epoch),
        new EpochStep.Seal(Epoch, ShardMode.Async),
        new EpochStep.Merge(Epoch, [Value, Gone], IsLast: false),
        new EpochStep.Merge(Epoch, [], IsLast: true),
        new EpochStep.Reopen(Epoch),
        new EpochStep.Merge(Epoch, [Gone], IsLast: true) { Lost = ["b", "c"] },
    ];

    private static EpochState[] States() =>
    [
        EpochState.None,
        EpochState.None with { ModeEpoch = 4 },
        new(3, Epoch, new RegisterEpoch(200), RegisterKind.Async, ["a", "b"], IsSealed: false),
        new(3, Epoch, Epoch, RegisterKind.Quorum, ["a"], IsSealed: true, ShardMode.Raft),
        new(3, Epoch, Epoch, RegisterKind.Quorum, ["a"], IsSealed: true),
        EpochState.None with { ModeEpoch = 4, Lost = ["b", "c"] },
    ];

    [Fact]
    public void The_formats_never_change()
    {
        const string version = "01" + "02" + "AC02" + "83808080808040";
        string[] steps =
        [
            "82" + "01" + "C801" + "01" + "03" + "0161" + "0162" + "0163",
            "82" + "02" + "AC02" + "00",
            "82" + "02" + "AC02" + "05",
            "82" + "03" + "AC02" + "00" + "02" + "016B" + version + "00" + "E807" + "0176" + "016D" + version + "03",
            "82" + "03" + "AC02" + "01" + "00",
            "82" + "04" + "AC02",
            "82" + "05" + "AC02" + "02" + "0162" + "0163" + "01" + "016D" + version + "03",
        ];
        Assert.Equal(
            string.Join('\n', steps), string.Join('\n', Steps().Select(s => Convert.ToHexString(EpochStepCodec.Encode(s, Configuration)))));
        string[] states =
        [
            "0000" + "00" + "00" + "00",
            "C801" + "01" + "04" + "00" + "00",
            "00" + "00" + "03" + "AC02" + "C801" + "01" + "00" + "00" + "02" + "0161" + "0162" + "00",
            "00" + "00" + "03" + "AC02" + "AC02" + "00" + "01" + "01" + "01" + "0161" + "00",
            "00" + "00" + "03" + "AC02" + "AC02" + "00" + "01" + "00" + "01" + "0161" + "00",
            "00" + "00" + "04" + "00" + "02" + "0162" + "0163",
        ];
        Assert.Equal(
            string.Join('\n', states),
            string.Join(
                '\n',
                States().Select((s, i) => Convert.ToHexString(EpochStateCodec.Encode(s, i == 1 ? Configuration : LogIndex.Zero, i == 1)))));

        // Images of format 5 lack the last field, the voters that were not read. The decoder takes it as empty.
        Assert.All(states[..^1], state =>
        {
            var (old, configuration, isJoint) = EpochStateCodec.Decode(Convert.FromHexString(state[..^2]), new LogIndex(300), format: 5);
            Assert.Equal(state, Convert.ToHexString(EpochStateCodec.Encode(old, configuration, isJoint)));
        });
    }

    [Fact]
    public void What_was_encoded_is_decoded()
    {
        foreach (var step in Steps())
        {
            var bytes = EpochStepCodec.Encode(step, Configuration);
            Assert.True(EpochStepCodec.IsStep(bytes));
            var (decoded, configuration) = EpochStepCodec.Decode(bytes);
            Assert.Equal((step.GetType(), step is EpochStep.Open ? Configuration : LogIndex.Zero), (decoded.GetType(), configuration));
            Assert.Equal(bytes, EpochStepCodec.Encode(decoded, configuration));
        }

        // Commands and steps of moves are not taken for epoch steps.
        Assert.False(EpochStepCodec.IsStep(CommandCodec.Encode(0, [])));
        Assert.False(EpochStepCodec.IsStep(ShardLogCodec.Encode(0, new ShardLogEntry.SetState(ShardState.Active))));
        Assert.False(EpochStepCodec.IsStep([]));
        foreach (var state in States())
        {
            var bytes = EpochStateCodec.Encode(state, Configuration, isJoint: true);
            var (decoded, configuration, isJoint) = EpochStateCodec.Decode(bytes, new LogIndex(300), ImageFormat.Version);
            Assert.Equal((Configuration, true), (configuration, isJoint));
            Assert.Equal(bytes, EpochStateCodec.Encode(decoded, configuration, isJoint));
        }
    }

    [Fact]
    public void What_is_truncated_has_trailing_bytes_or_breaks_a_rule_is_refused()
    {
        foreach (var bytes in Steps().Select(s => EpochStepCodec.Encode(s, Configuration)))
        {
            Refused(bytes);
        }

        foreach (var bytes in States().Select(s => EpochStateCodec.Encode(s, Configuration, isJoint: false)))
        {
            for (var length = 0; length < bytes.Length; length++)
            {
                Assert.Throws<MalformedImageException>(() =>
                    EpochStateCodec.Decode(bytes.AsMemory(0, length), new LogIndex(300), ImageFormat.Version));
            }

            Assert.Throws<MalformedImageException>(() =>
                EpochStateCodec.Decode((byte[])[.. bytes, 0], new LogIndex(300), ImageFormat.Version));
            // The state names entries that are still to come.
            Assert.Throws<MalformedImageException>(() => EpochStateCodec.Decode(bytes, new LogIndex(199), ImageFormat.Version));
        }

        EpochStep[] wrong =
        [
            new EpochStep.Open(RegisterKind.Quorum, []),
            new EpochStep.Open(RegisterKind.Quorum, ["b", "a"]),
            new EpochStep.Open(RegisterKind.Quorum, ["a", "a"]),
            new EpochStep.Open(RegisterKind.Quorum, [.. Enumerable.Range(100, 65).Select(i => $"n{i}")]),
            new EpochStep.Open((RegisterKind)2, ["a"]),
            new EpochStep.Seal(Epoch, (ShardMode)6),
            new EpochStep.Merge(Epoch, [Gone, Value], IsLast: true),
            new EpochStep.Merge(Epoch, [Value, Value], IsLast: true),
            new EpochStep.Merge(Epoch, [Value], IsLast: true) { Lost = ["b", "a"] },
            new EpochStep.Merge(Epoch, [Item.Of(new byte[ExpiryIndex.MaxKeyBytes + 1], Plain, default, 0)], IsLast: true),
            new EpochStep.Merge(Epoch, [Item.Gone("k"u8.ToArray(), Stamp.None)], IsLast: true),
        ];
        Assert.All(wrong, step => Assert.Throws<MalformedPayloadException>(() => EpochStepCodec.Decode(EpochStepCodec.Encode(step))));
        Assert.Throws<MalformedPayloadException>(() => EpochStepCodec.Decode((byte[])[0x82, 6, 1]));
        Assert.Throws<MalformedPayloadException>(() => EpochStepCodec.Decode((byte[])[0x81, 4, 1]));
        EpochState[] none =
        [
            States()[2] with { Origin = RegisterEpoch.None },
            States()[2] with { Origin = new RegisterEpoch(301) },
            States()[2] with { ModeEpoch = 0 },
            States()[2] with { Next = ShardMode.Raft }, States()[2] with { Kind = (RegisterKind)2 }, States()[2] with { Voters = [] },
        ];
        Assert.All(
            none,
            state => Assert.Throws<MalformedImageException>(() =>
                EpochStateCodec.Decode(
                    EpochStateCodec.Encode(state, Configuration, isJoint: false), new LogIndex(300), ImageFormat.Version)));
    }

    [Fact, Slow]
    public void Whatever_is_decoded_has_this_one_encoding()
    {
        var random = new SplitMix64(7);
        byte[][] samples = [.. Steps().Select(s => EpochStepCodec.Encode(s, Configuration))];
        byte[][] states = [.. States().Select(s => EpochStateCodec.Encode(s, Configuration, isJoint: true))];
        var (steps, images) = (0, 0);
        for (var i = 0; i < 200_000; i++)
        {
            var bytes = Changed(samples[random.Below(samples.Length)], ref random);
            try
            {
                var (step, configuration) = EpochStepCodec.Decode(bytes);
                Assert.Equal(bytes, EpochStepCodec.Encode(step, configuration));
                steps++;
            }
            catch (MalformedPayloadException)
            {
            }

            bytes = Changed(states[random.Below(states.Length)], ref random);
            try
            {
                var (state, configuration, isJoint) = EpochStateCodec.Decode(bytes, new LogIndex(1000), ImageFormat.Version);
                Assert.Equal(bytes, EpochStateCodec.Encode(state, configuration, isJoint));
                images++;
            }
            catch (MalformedImageException)
            {
            }
        }

        Assert.True(steps > 10_000 && images > 10_000, $"{steps} steps and {images} states came through.");
    }

    private static byte[] Changed(byte[] bytes, ref SplitMix64 random)
    {
        var changed = new List<byte>(bytes);
        for (var n = 1 + random.Below(2); n > 0 && changed.Count > 0; n--)
        {
            var at = (int)random.Below(changed.Count);
            switch (random.Below(4))
            {
                case 0:
                    changed.RemoveAt(at);
                    break;
                case 1:
                    changed.Insert(at, (byte)random.Below(256));
                    break;
                default:
                    changed[at] = (byte)(random.Chance(0.5) ? random.Below(6) : random.Below(256));
                    break;
            }
        }

        return [.. changed];
    }

    private static void Refused(byte[] bytes)
    {
        for (var length = 0; length < bytes.Length; length++)
        {
            Assert.Throws<MalformedPayloadException>(() => EpochStepCodec.Decode(bytes.AsMemory(0, length)));
        }

        Assert.Throws<MalformedPayloadException>(() => EpochStepCodec.Decode((byte[])[.. bytes, 0]));
    }
}
