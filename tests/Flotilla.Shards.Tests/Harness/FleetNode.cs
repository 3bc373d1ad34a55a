using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Testing;
using Flotilla.Testing.Records;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>One node of a <see cref="Fleet"/>, with its disk.</summary>
internal sealed class FleetNode(NodeId id, Incarnation incarnation)
{
    private HardState _hardState;
    private IdentityState _identity = IdentityState.Empty;

    public NodeId Id { get; } = id;

    public Incarnation Incarnation { get; private set; } = incarnation;

    /// <summary>The register records on its disk.</summary>
    public RegisterDiskOf Registers { get; set; } = new();

    /// <summary>The checkpoints on its disk.</summary>
    public SimulatedRecordDisk RecordDisk { get; private set; } = new(new SimulatedDisk());

    /// <summary>The record store of its last process.</summary>
    public FleetRecords? Records { get; set; }

    /// <summary>Replaces the disk: another data directory under the same name. The process must be dead.</summary>
    public void Wipe()
    {
        Incarnation = new Incarnation(Incarnation.Value + 1000);
        Registers = new RegisterDiskOf();
        RecordDisk = new SimulatedRecordDisk(new SimulatedDisk());
        _hardState = default;
        _identity = IdentityState.Empty;
        Base = default;
        Checkpoint = default;
        Log.Clear();
    }

    /// <summary>Copies the disk. The action puts the copy back; the process must be dead then.</summary>
    public Action Image()
    {
        var (hardState, log) = (_hardState, Log.ToArray());
        return () =>
        {
            _hardState = hardState;
            Log.Clear();
            Log.AddRange(log);
        };
    }

    /// <summary>From its next start on, it keeps its records in a <see cref="FaultyStore"/>.</summary>
    public bool HasDefect { get; set; }

    /// <summary>At its next start, it keeps its records here. The test answers the reads, and writes the changes.</summary>
    public CachedRecords? OnDisk { get; set; }

    public Replica? Replica { get; set; }

    public int Generation { get; set; }

    /// <summary>The last applied index at which its state was compared with that of the others.</summary>
    public LogIndex Compared { get; set; }

    public long WallOffsetMs { get; set; }

    /// <summary>The wall clocks of the other nodes that this one can reach.</summary>
    public PeerClocks ClocksOf(IEnumerable<FleetNode> nodes, Func<FleetNode, ClockReading> clockOf) => new(
        nodes.Where(other => other != this && other.Replica is not null && !other.IsPartitioned && !IsPartitioned)
            .ToDictionary(static other => other.Id, other => clockOf(other).OriginMs));

    public bool IsPartitioned { get; set; }

    /// <summary>While set, its disk makes nothing durable.</summary>
    public bool DiskHangs { get; set; }

    public int Fetches { get; set; }

    public int FailFetches { get; set; }

    public ulong Durable { get; private set; }

    public Queue<Effect.Persist> Requested { get; } = new();

    public List<Effect.Send> Held { get; } = [];

    public List<Entry> Log { get; } = [];

    public LogBase Base { get; set; }

    /// <summary>The last entry that its newest checkpoint holds; 0 for none.</summary>
    public LogIndex Checkpoint { get; set; }

    public int CheckpointsBegun { get; set; }

    public int SnapshotsInstalled { get; set; }

    public int FailCheckpoints { get; set; }

    public void Store(Effect.Persist persist)
    {
        Durable = persist.Sequence.Value;
        _hardState = persist.HardState ?? _hardState;
        _identity = persist.Identity ?? _identity;
        if (persist.ResetTo is { } reset)
        {
            Log.Clear();
            Base = reset;
        }

        if (persist.Entries.Count > 0)
        {
            Log.RemoveAll(e => e.Index >= persist.Entries[0].Index);
            Log.AddRange(persist.Entries);
        }
    }

    public RaftRecovery Recovery()
    {
        Durable = 0;
        Requested.Clear();
        Held.Clear();
        var starts = new List<(LogIndex First, Term Term)>();
        foreach (var entry in Log)
        {
            if (starts.Count == 0 || starts[^1].Term != entry.Term)
            {
                starts.Add((entry.Index, entry.Term));
            }
        }

        return new RaftRecovery(_hardState, _identity, Log.Count == 0 ? Base.Index : Log[^1].Index, starts, Base,
            Configurations: [.. Log.Where(e => e.Kind == EntryKind.Configuration)])
        { Registers = Registers.Kept };
    }
}
