using Flotilla.Data.Cache;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing.Records;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>When a replica asks the disk for the records of its entries.</summary>
public sealed class ReadAheadTests
{
    private readonly Fleet _fleet = new(1);
    private readonly CachedRecords _disk = new(long.MaxValue);
    private readonly List<RecordRead> _reads = [];

    // The replica has 3,000 records, and none in memory.
    public ReadAheadTests()
    {
        var node = _fleet.Nodes[0];
        node.OnDisk = _disk;
        _fleet.Start(node);
        _fleet.Until(() => node.Replica!.Raft.AcceptsProposals);
        Put(0, 3000);
        _disk.Store.MaxBytes = 0;
        _disk.Serve();
        _disk.Store.MaxBytes = 1 << 20;
        _fleet.Flushed = (_, output) => _reads.AddRange(output.Reads);
    }

    [Fact]
    public void After_one_miss_the_next_records_are_read_while_the_log_syncs()
    {
        Put(0, 1);
        AnswerReads();
        _fleet.Leader.DiskHangs = true;
        Put(1, 10);
        Assert.Equal(10, _reads.Count);
    }

    [Fact]
    public void A_backlog_is_read_as_far_ahead_as_the_cache_allows()
    {
        for (var first = 0; first < 1000; first += 20)
        {
            Put(first, 20);
        }

        Assert.InRange(_reads.Count, 60, 160);
        var total = 0;
        while (_reads.Count > 0)
        {
            total += _reads.Count;
            AnswerReads();
        }

        Assert.InRange(total, 1000, 1020);
        Assert.Equal(4000, _fleet.Answers.Values.Count(static result => result.Code == ResultCode.Ok));
    }

    [Fact]
    public void The_records_of_a_long_entry_are_requested_in_several_flushes()
    {
        _disk.Store.MaxBytes = 1 << 30;
        Put(0, 1);
        AnswerReads();
        _fleet.Leader.DiskHangs = true;
        var counts = new List<int>();
        _fleet.Flushed = (_, output) => counts.Add(output.Reads.Count);
        Put(1, 300, valueBytes: 10);
        for (var flush = 0; flush < 4; flush++)
        {
            _fleet.Step(_fleet.Leader);
        }

        Assert.Equal(64, counts.Max());
        Assert.True(counts.Sum() > 3 * 64);
    }

    private void Put(int first, int count, int valueBytes = 900)
    {
        var node = _fleet.Leader;
        foreach (var key in Enumerable.Range(first, count))
        {
            var put = Command.Put(B($"k{key}"), new byte[valueBytes]);
            node.Replica!.Admission.Execute(_fleet.NextId(), put, _fleet.Now.PlusMs(60_000), _fleet.Clock(node));
        }

        _fleet.Step(node);
        _fleet.Run(20);
    }

    private void AnswerReads()
    {
        foreach (var read in _reads)
        {
            _disk.Execute(read);
            _fleet.Leader.Replica!.RecordsFetched(read);
        }

        _reads.Clear();
        _fleet.Step(_fleet.Leader);
        _fleet.Run(20);
    }
}
