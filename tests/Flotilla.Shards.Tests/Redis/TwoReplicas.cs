using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing.Records;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Two state machines with one log. One has all in memory. The other has a small cache, and pauses. They must agree.</summary>
internal sealed class TwoReplicas
{
    private const int MostTries = 10_000;

    private readonly CachedRecords _disk;
    private readonly EntryRun _coldRun;

    public TwoReplicas(long cacheBytes = 4096, int level = FormatLevel.Newest)
    {
        _disk = new CachedRecords(cacheBytes);
        Warm = new StateMachine(new BTree(), Words.AllSlots, level: level);
        Cold = new StateMachine(_disk.Cache, Words.AllSlots, level: level);
        _coldRun = new EntryRun(Cold);
    }

    public StateMachine Warm { get; }

    public StateMachine Cold { get; }

    public long NowMs { get; set; } = 1_700_000_000_000;

    public int MaxValueBytes { get; set; } = 1 << 20;

    public EntryLimits Limits { get; set; } = EntryLimits.Unnamed;

    public BatchHead Head { get; set; } = new(BatchForm.SubBatch, "{redis:1}"u8.ToArray());

    public Term Term { get; set; } = new(1);

    /// <summary>Called whenever the replica with the small cache has paused in an entry.</summary>
    public Action Paused { get; set; } = static () => { };

    /// <summary>Called after each entry, with the entry and its results.</summary>
    public Action<Entry, List<CommandResult>>? Applied { get; set; }

    /// <summary>How many reads the disk has answered.</summary>
    public long DiskReads { get; private set; }

    /// <summary>The reply to a command whose words have no spaces, in the notation of the recordings.</summary>
    public string Run(string command) => RecordedLine.Shown(Run(Batches.ArgumentsOf(command)).Span, !Head.IsResp2);

    /// <summary>The reply as a replica gives it. A read stays out of the log.</summary>
    public ReadOnlyMemory<byte> Run(ReadOnlyMemory<byte>[] arguments)
    {
        var subBatch = RedisBatch.Of([arguments], [], Head);
        if (NowMs > Warm.LogTimeMs && subBatch.IsRead)
        {
            Apply();
        }

        var result = subBatch.IsRead ? Read(subBatch) : Apply(subBatch)[0];
        var replies = result.Value;
        Assert.Equal(ResultCode.Ok, result.Code);
        Assert.True(RedisBatch.TryTakeReply(ref replies, out var reply, out _));
        return reply;
    }

    /// <summary>The replies to a transaction.</summary>
    public string Multi(params string[] commands) =>
        Batches.Replies(Apply(RedisBatch.Of([.. commands.Select(Batches.ArgumentsOf)], [], Head with { Form = BatchForm.Transaction }))[0]);

    public List<CommandResult> Apply(params Command[] commands) =>
        ApplyPayload(CommandCodec.Encode(NowMs, Array.ConvertAll(commands, one => one with { MaxValueBytes = MaxValueBytes }), Limits));

    /// <summary>Applies an entry of any kind of command.</summary>
    public List<CommandResult> ApplyPayload(ReadOnlyMemory<byte> payload)
    {
        var entry = new Entry(Warm.LastApplied.Next, Term, EntryKind.Command, payload);
        var (warm, cold) = (new List<CommandResult>(), new List<CommandResult>());
        new EntryRun(Warm).Begin(in entry, warm);
        _coldRun.Begin(in entry, cold, work: 1);
        Until(() =>
        {
            if (Cold.IsPaused)
            {
                Paused();
                _coldRun.Resume(work: 1);
            }

            return !Cold.IsPaused;
        });
        Assert.Equal(warm.Select(Words.Printed), cold.Select(Words.Printed), StringComparer.Ordinal);
        Assert.Equal(Warm.Checksum, Cold.Checksum);
        Applied?.Invoke(entry, warm);
        return warm;
    }

    /// <summary>Whether a read at the replica with the small cache gets no answer, although it has all that it asks of the disk.</summary>
    public bool ReadWaits(string command)
    {
        var subBatch = RedisBatch.Of([Batches.ArgumentsOf(command)], [], Head);
        var read = new RedisRead(RedisBatch.Decode(in subBatch), Topology.Slot.Of(subBatch.Key.Span));
        var budget = int.MaxValue;
        return read.Run(Cold, NowMs, ref budget, out _).State != ReadState.Answered && _disk.Serve() == 0;
    }

    /// <summary>Lets time pass until all garbage is gone. Returns the number of pages that are left.</summary>
    public long CollectGarbage()
    {
        while (Warm.Store.Counts.Hidden.Expiring > 0)
        {
            NowMs++;
            Apply();
        }

        return Warm.Store.Counts.Hidden.Keys;
    }

    /// <summary>Evicts and answers reads before each try.</summary>
    public void Until(Func<bool> isDone)
    {
        var tries = 0;
        do
        {
            Assert.True(++tries < MostTries, "The replica with the small cache gets no further.");
            DiskReads += _disk.Serve();
        }
        while (!isDone());
    }

    private CommandResult Read(Command subBatch)
    {
        var (batch, slot) = (RedisBatch.Decode(in subBatch), Topology.Slot.Of(subBatch.Key.Span));
        var (read, picks, budget, cold) = (new RedisRead(batch, slot), Warm.ReadPicks, int.MaxValue, default(CommandResult));
        Assert.Equal(ReadState.Answered, new RedisRead(batch, slot).Run(Warm, NowMs, ref budget, out var warm).State);
        Until(() =>
        {
            (Cold.ReadPicks, budget) = (picks, int.MaxValue);
            return read.Run(Cold, NowMs, ref budget, out cold).State == ReadState.Answered;
        });
        Assert.Equal(Words.Printed(warm), Words.Printed(cold));
        return warm;
    }
}
