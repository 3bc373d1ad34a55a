using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.State;

/// <summary>
/// A consistent in-memory snapshot of a shard's state machine after one log entry. Taking it needs no pause, because it only holds
/// references to records, sessions and pages of idempotency keys that later entries do not modify. Any thread may read it. It keeps all
/// these objects alive, so drop it once it is written.
/// </summary>
public sealed class StateImage
{
    /// <summary>The longest configuration in an image, in bytes.</summary>
    public const int MaxConfigurationBytes = 128 << 10;

    /// <summary>The newest format of an image, in which the parts of the state encode themselves.</summary>
    internal const byte Format = 7;

    internal StateImage(
        LogIndex lastApplied, Term lastTerm, long logTimeMs,
        ReadOnlyMemory<byte> configuration, byte[] epochs,
        IRecordView records, SlotEpochs slots, byte[] ownership,
        Session[] sessions, long resultCount, KeyImage keys)
    {
        if (configuration.Length > MaxConfigurationBytes)
        {
            throw new ArgumentException(
                $"A configuration of {configuration.Length} bytes is over the limit of {MaxConfigurationBytes}.",
                nameof(configuration));
        }

        LastApplied = lastApplied;
        LastTerm = lastTerm;
        LogTimeMs = logTimeMs;
        Configuration = configuration;
        Epochs = epochs;
        Records = records;
        Slots = slots;
        Ownership = ownership;
        Sessions = sessions;
        ResultCount = resultCount;
        Keys = keys;
    }

    /// <summary>The last entry in the image.</summary>
    public LogIndex LastApplied { get; }

    /// <summary>The term of the last entry in the image.</summary>
    public Term LastTerm { get; }

    /// <summary>The log time of the image, in milliseconds since the Unix epoch.</summary>
    public long LogTimeMs { get; }

    /// <summary>An offset for every log time in the encoded image. A backup contains wall times, which every release can restore.</summary>
    internal long ShiftMs { get; set; }

    /// <summary>The group's configuration, from the caller. Not interpreted here.</summary>
    public ReadOnlyMemory<byte> Configuration { get; }

    /// <summary>The state of the leaderless modes, and the position of the last membership change, encoded.</summary>
    internal byte[] Epochs { get; }

    /// <summary>The last renewal of versions.</summary>
    internal Renewal Renewal { get; init; }

    /// <summary>The running checksum of the applied entries; 0 for none.</summary>
    internal ulong Checksum { get; init; }

    /// <summary>The prepared writes and commit decisions of transactions.</summary>
    internal TransactionImage Transactions { get; init; } = TransactionImage.Empty;

    /// <summary>The state that protects running scripts from conflicting writes (<c>ScriptGuards</c>), encoded.</summary>
    internal ReadOnlyMemory<byte> Guards { get; init; }

    /// <summary>The changes that the disk lacks; null if all records are in memory.</summary>
    public StoreCheckpoint? Changes { get; internal init; }

    /// <summary>The records. With <see cref="Changes"/>, they can be read only <see cref="RecordCheckpoint.Over"/> a disk.</summary>
    public IRecordView Records { get; }

    /// <summary>The owned slots.</summary>
    internal SlotEpochs Slots { get; }

    /// <summary>The encoded ownership: the log's decisions about the shard itself, apart from the slots' epochs.</summary>
    internal byte[] Ownership { get; }

    /// <summary>The sessions, by key.</summary>
    internal Session[] Sessions { get; }

    /// <summary>The number of results in all sessions.</summary>
    internal long ResultCount { get; }

    /// <summary>The idempotency keys.</summary>
    internal KeyImage Keys { get; }
}
