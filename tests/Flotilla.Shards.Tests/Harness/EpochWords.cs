using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>Short ways to write the entries of register epochs, and their items.</summary>
internal static class EpochWords
{
    public static IReadOnlyList<string> Voters { get; } = ["n1", "n2", "n3"];

    /// <summary>Applies an entry with this step. Without a configuration, an Open names the one that the machine knows.</summary>
    public static EpochChange Step(this LogOf log, EpochStep step, LogIndex? configuration = null)
    {
        log.Apply(
            new Entry(
                log.Machine.LastApplied.Next, new Term(1), EntryKind.Command,
                EpochStepCodec.Encode(step, configuration ?? log.Machine.ConfigurationIndex)),
            null);
        return log.Machine.LastEpochChange;
    }

    public static bool Step(this LogOf log, long stampMs, ShardLogEntry step)
    {
        log.Apply(new Entry(log.Machine.LastApplied.Next, new Term(1), EntryKind.Command, ShardLogCodec.Encode(stampMs, step)), null);
        return log.Machine.LastStepTook;
    }

    public static LogIndex Configure(this LogOf log, Configuration configuration)
    {
        log.Apply(
            new Entry(log.Machine.LastApplied.Next, new Term(1), EntryKind.Configuration, ConfigurationCodec.Encode(configuration)), null);
        return log.Machine.LastApplied;
    }

    public static EpochStep.Open Open(RegisterKind kind = RegisterKind.Quorum) => new(kind, Voters);

    /// <summary>Opens an epoch of a mode.</summary>
    public static LogOf Opened(this LogOf log, ShardMode mode = ShardMode.Quorum)
    {
        Assert.True(log.Step(1000, new ShardLogEntry.SetMode(mode)));
        Assert.Equal(EpochChange.Opened, log.Step(Open(StateMachine.KindOf(mode)!.Value)));
        return log;
    }

    /// <summary>Seals the present epoch, and ends it with these items.</summary>
    public static void Ended(this LogOf log, ShardMode? next, params Item[] items)
    {
        var epoch = log.Machine.Epochs.State.Epoch;
        Assert.Equal(EpochChange.Sealed, log.Step(new EpochStep.Seal(epoch, next)));
        Assert.Equal(EpochChange.Ended, log.Step(new EpochStep.Merge(epoch, items, IsLast: true)));
    }

    /// <summary>The stamp of a write in the present epoch.</summary>
    public static Stamp Stamp(this LogOf log, ulong counter, bool expired = false) =>
        new(new Version(1, log.Machine.Epochs.State.ModeEpoch, counter, Registers.Stamp.SubOf(new Voter(0), 1)), expired);

    public static Item Value(this LogOf log, string key, string value, ulong counter, long expiresAtMs = 0) =>
        Item.Of(Words.B(key), log.Stamp(counter), Words.B(value), expiresAtMs);

    public static Item Gone(this LogOf log, string key, ulong counter, bool expired = false) =>
        Item.Gone(Words.B(key), log.Stamp(counter, expired));
}
