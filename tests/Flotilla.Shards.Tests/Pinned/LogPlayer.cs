using System.Text;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Pinned;

/// <summary>
/// Applies entries at one format level. A cold player has its records on disk, and pauses wherever it can. A warm player takes no
/// checkpoints, so it edits pages in place wherever it can.
/// </summary>
internal sealed class LogPlayer
{
    private const int ShownBytes = 200;
    private const int MostPauses = 100_000;

    /// <summary>In so many pauses of an entry the cache is emptied, even if the entry waits for no record.</summary>
    private const int EvictingPauses = 4;

    private readonly CachedRecords? _disk;
    private readonly EntryRun _run;

    public LogPlayer(int level, bool isCold)
    {
        _disk = isCold ? new CachedRecords(maxBytes: 4096) : null;
        Machine = new StateMachine(_disk?.Cache ?? new RecordCache(new CheckedSlabs()), Words.AllSlots, level: level);
        _run = new EntryRun(Machine);
    }

    public StateMachine Machine { get; }

    /// <summary>The results of the last entry.</summary>
    public List<CommandResult> Results { get; } = [];

    /// <summary>Applies the next entry. A cold player counts no steps.</summary>
    public PinnedEntry Apply(ReadOnlyMemory<byte> payload)
    {
        var steps = _disk is null && !ShardLogCodec.IsStep(payload.Span) ? StepsOf(payload) : 0;
        int? work = _disk is null ? null : 1;
        _run.Begin(new Entry(Machine.LastApplied.Next, new Term(1), EntryKind.Command, payload), Results, work);
        for (var pauses = 0; Machine.IsPaused; pauses++)
        {
            Assert.True(pauses < MostPauses, "The entry gets no further.");
            if (_run.Pause == Pause.ForRecords || pauses < EvictingPauses)
            {
                _disk?.Serve();
            }

            _run.Resume(work);
        }

        _disk?.Serve();
        return new PinnedEntry(payload, string.Join('\n', Results.Select(Shown)), Checksum(), steps);
    }

    private static string Shown(CommandResult result)
    {
        var value = result.Value.Span;
        var version = result.Version;
        var text = $"{(int)result.Code} @{version.SlotEpoch}.{version.ModeEpoch}.{version.Counter}.{version.Sub} {result.ExpiresAtMs} ";
        if (value.Length <= ShownBytes)
        {
            return text + Encoding.Latin1.GetString(value);
        }

        var hash = new StableHash(0);
        hash.Add(value);
        return $"{text}{Encoding.Latin1.GetString(value[..ShownBytes])}... {value.Length} bytes, hash {(uint)hash.Value:x8}";
    }

    private ulong Checksum()
    {
        if (Machine.Level >= ReplayRule.Checksums)
        {
            return Machine.Checksum.Value;
        }

        var visitor = new RecordHash { Hash = new StableHash(0) };
        (_disk?.All() ?? Machine.Records).Visit([], ref visitor);
        return visitor.Hash.Value;
    }

    // No result shows the steps, so the command runs once more, on changes that are dropped.
    private long StepsOf(ReadOnlyMemory<byte> payload)
    {
        var commands = new List<Command>();
        _ = CommandCodec.Decode(payload, commands, out var limits);
        if (commands is not [var subBatch, ..] || RedisBatch.FormOf(in subBatch) != BatchForm.SubBatch)
        {
            return 0;
        }

        var batch = RedisBatch.Decode(in subBatch);
        var records = new Workspace(Machine.Store, new ChangeSet(Machine.Store))
        {
            Prefix = batch.Head.Prefix,
            Slot = Slot.Of(subBatch.Key.Span),
            NowMs = Machine.LogTimeMs,
            MaxValueBytes = subBatch.MaxValueBytes,
            Version = new Version(0, 0, ulong.MaxValue, 0),
            Level = Machine.Level,
            Limits = limits,
        };
        _ = records.Run(batch.Commands[0].Command, batch.Commands[0].Arguments, batch.Head.ReplyBytes);
        return records.Steps;
    }

    private struct RecordHash : IRecordVisitor
    {
        public StableHash Hash;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Hash.Add(key);
            Hash.Add(value);
            Hash.Add(version.Counter);
            Hash.Add(version.Sub);
            Hash.Add((ulong)expiresAtMs);
            return true;
        }
    }
}
