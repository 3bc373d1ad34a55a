using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing.Records;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>
/// A replica whose checkpoints, backups, scans and slot moves last for many entries, while its cache changes pages in place. Each of
/// them must see the same records as a replica that has all records in a plain tree.
/// </summary>
internal sealed class BusyReplica
{
    private const int EntriesPerTask = 30;
    private const int RecordsPerScanStep = 5;

    private readonly Random _random = new(1);
    private readonly StateMachine _model;
    private readonly CachedRecords _disk;
    private readonly EntryRun _run;
    private readonly RecordCursor _scan;
    private byte[] _scanFrom = [];
    private HeldImage? _checkpoint;
    private HeldImage? _backup;

    public BusyReplica(StateMachine model, long cacheBytes)
    {
        _model = model;
        _disk = new CachedRecords(cacheBytes);
        _run = new EntryRun(new StateMachine(_disk.Cache, Words.AllSlots, level: FormatLevel.Newest));
        _scan = _run.Machine.Store.OpenCursor(new RecordSelection(static _ => true, HasValues: true));
        Move = new RepeatedMove(_run.Machine.Store, model.Store, EvictAndRead);
    }

    public RepeatedMove Move { get; }

    /// <summary>Applies an entry that the model has just applied with these results, and continues the background work.</summary>
    public void Apply(Entry entry, List<CommandResult> expected)
    {
        var results = new List<CommandResult>();
        for (var pause = _run.Begin(in entry, results); pause != Pause.None; pause = _run.Resume())
        {
            EvictAndRead();
        }

        Assert.Equal(expected.Select(Words.Printed), results.Select(Words.Printed), StringComparer.Ordinal);
        Assert.Equal(_model.Checksum, _run.Machine.Checksum);

        if (_random.Next(EntriesPerTask) == 0)
        {
            BeginOrEndCheckpoint();
        }

        if (_random.Next(2 * EntriesPerTask) == 0)
        {
            _backup?.Verify();
            _backup = TakeImage(forBackup: true);
        }

        ContinueScan();
        Move.Step();
        EvictAndRead();
    }

    private void BeginOrEndCheckpoint()
    {
        if (_checkpoint is null)
        {
            _checkpoint = TakeImage(forBackup: false);
            return;
        }

        _checkpoint.Verify();
        _disk.Write(_checkpoint.Changes);
        _checkpoint.Changes.Committed();
        _checkpoint = null;
    }

    private HeldImage TakeImage(bool forBackup)
    {
        var changes = _run.Machine.TakeImage(configuration: default, forBackup).Changes!;
        return new HeldImage(changes, _disk.AllAt(changes.Records), _model.Store.Snapshot());
    }

    private void ContinueScan()
    {
        var seen = new FirstRecords([]);
        var awaitedKey = _scan.VisitKnown(_scanFrom, ref seen);
        var expected = new FirstRecords([]);
        _model.Store.Visit(_scanFrom, ref expected);
        var expectedCount = awaitedKey is null ? RecordsPerScanStep : seen.Records.Count;
        var expectedLines = expected.Records.Take(expectedCount).Select(RecordLines.Of);
        Assert.Equal(expectedLines, seen.Records.Select(RecordLines.Of), StringComparer.Ordinal);

        var hasReachedEnd = awaitedKey is null && seen.Records.Count < RecordsPerScanStep;
        _scanFrom = hasReachedEnd ? [] : awaitedKey ?? [.. seen.Records[^1].Key.Span, 0];
    }

    private void EvictAndRead()
    {
        var reads = new List<RecordRead>();
        _disk.Store.Evict();
        _disk.Store.TakeReads(reads);
        foreach (var read in reads)
        {
            _disk.Execute(read);
            read.Cache.Fill(read);
        }
    }

    private sealed record HeldImage(StoreCheckpoint Changes, IRecordView Records, IRecordView Expected)
    {
        public void Verify() => Assert.Equal(RecordLines.Of(Expected), RecordLines.Of(Records));
    }

    private readonly record struct FirstRecords(List<Record> Records) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Records.Add(new Record(key.ToArray(), value.ToArray(), version, expiresAtMs));
            return Records.Count < RecordsPerScanStep;
        }
    }
}
