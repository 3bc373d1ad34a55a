using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Atomic;

/// <summary>The recorded results of atomic batches, which keep a batch from being executed twice.</summary>
public sealed class AtomicRecordTests
{
    private static readonly Command Batch = Command.Atomic(
        [Command.Increment(B("n"), 7), Command.Put(B("n"), default), Command.Delete(B("n")), Command.Delete(B("n"))]);

    private static readonly Command Long = Command.Atomic([.. Enumerable.Repeat(Command.Increment(B("n"), 1), 100)]);

    private readonly LogOf _log = new();

    [Fact]
    public void The_format_on_disk_never_changes()
    {
        var session = _log.Open(0, new SessionTerms(1, 2, 3, 4));
        _log.Apply(0, Batch.In(session, 0), Batch.Under("id", new KeyTerms(5, 1000)));
        var blocks = Images.Blocks(_log.Machine.TakeImage(default)).Select(Convert.ToHexString).ToArray();
        const string Results = "05" + "030E" + "00" + "01" + "02";
        var (name, digest) = (Digest128.OfKey(Slot.Of("n"u8), B("id")), (ulong)Digest128.Of(in Batch));
        ulong[] words = [(ulong)name, (ulong)(name >> 64), digest];
        var key = Convert.ToHexString([.. words.SelectMany(BitConverter.GetBytes)]);
        Assert.Equal("0303" + "0000" + "0100" + "01020304" + "00" + "00" + "01" + "00" + "E81A" + "00" + "01000200" + Results, blocks[3]);
        Assert.Equal("0404" + "05" + "05" + "E81A" + key + "40" + "01000201" + Results, blocks[4]);
    }

    [Fact]
    public void Long_results_count_for_several_in_sessions()
    {
        var session = _log.Open(0, SessionTerms.Default with { MaxResults = 5 });
        Assert.Equal(ResultCode.Ok, _log.One(0, Long.In(session, 0)).Code);
        Assert.Equal(4, _log.Machine.RecordedResultCount); // Each 64 bytes of the result count as one.
        Assert.Equal(4, Images.Restored(_log.Machine).RecordedResultCount);
        Assert.Equal(ResultCode.Ok, _log.One(0, Command.Increment(B("n"), 1).In(session, 1)).Code);
        Assert.Equal(ResultCode.Overloaded, _log.One(0, Command.Increment(B("n"), 1).In(session, 2)).Code);
        Assert.Equal(ResultCode.Ok, _log.One(0, Command.Increment(B("n"), 1).In(session, 2, mark: 1)).Code);
        Assert.Equal(2, _log.Machine.RecordedResultCount);
    }

    [Fact]
    public void Long_results_count_with_their_bytes_under_keys_until_these_are_over()
    {
        // Two results fit, with 236 and 250 bytes, and 64 + 48 bytes for each key. A third does not.
        var terms = new KeyTerms(1000, 64 + 48 + 650);
        Assert.Equal(ResultCode.Ok, _log.One(0, Long.Under("1", terms)).Code);
        Assert.Equal(ResultCode.Ok, _log.One(0, Long.Under("2", terms)).Code);
        Assert.Equal(ResultCode.Overloaded, _log.One(999, Command.Delete(B("n")).Under("3", terms)).Code);
        Assert.Equal(ResultCode.Ok, _log.One(1000, Command.Delete(B("n")).Under("3", terms)).Code);
    }
}
