using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Quotas;

/// <summary>Atomic batches that move a record to another key, when a quota is full or a disk is low.</summary>
public sealed class RecordMoveTests
{
    private const string Value = "0123456789";

    [SimulatedTheory, InlineData(true), InlineData(false), Trait("Hazard", "16")]
    public async Task Only_a_batch_that_certainly_removes_as_much_as_it_adds_is_accepted(bool isQuota)
    {
        var cluster = await SimulatedCluster.StartAsync(1, change: QuotaSteps.WithSmallCache);
        var gateway = cluster[0].Gateway;
        var first = (await gateway.PutAsync("{q}/a", Value)).Result.Version;
        await gateway.WriteKeysAsync(200, new string('x', 2000), "{q}filler"); // The record leaves the cache.
        if (isQuota)
        {
            await cluster.SetQuotaAsync("{q}/", 1);
        }
        else
        {
            cluster[0].Host.Disk.FreeBytes = cluster[0].Options.DiskReserveBytes * 9 / 10;
            await Claim.WithinAsync(1.1, () => cluster[0].Warns(), "the disk is low");
        }

        var moved = await RunAsync(Check("a", first), Delete("a"), Put("b", Value));
        Assert.Equal(ResultCode.Ok, moved.Code);
        Assert.Equal(ResultCode.VersionMismatch, (await RunAsync(Check("a", first), Delete("a"), Put("c", Value))).Code);

        var check = Check("b", moved.Version);
        var future = moved.Version with { Counter = moved.Version.Counter + 1000 };
        Command[][] growing =
        [
            [check, Delete("b"), Put("c", Value + "x")],
            [check, check, Delete("b"), Delete("b"), Put("c", Value), Put("d", Value)],
            [check, Put("c", Value)],
            [check, Delete("b"), Put("c", Value), Command.Increment(Bytes("{q}/b"), 1)],
            [check, Delete("b"), Put("c", Value), Command.Increment(Bytes("{q}/new"), 1)],
            [Delete("b"), Put("c", Value)],
            [Check("c", future), Delete("c"), Put("d", Value)],
        ];
        foreach (var batch in growing)
        {
            Assert.Equal(ResultCode.Overloaded, (await RunAsync(batch)).Code);
        }

        Assert.Equal(Value, await gateway.ReadAsync("{q}/b"));

        async Task<CommandResult> RunAsync(params Command[] batch) =>
            (await gateway.ExecuteAsync(Command.Atomic(batch), CallOptions.Default)).Result;
    }

    [SimulatedFact]
    public async Task A_move_into_a_full_quota_from_outside_is_refused()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        await cluster[0].Gateway.WriteAsync("{q}/full/a", Value);
        var outside = (await cluster[0].Gateway.PutAsync("{q}/somewhere else", Value)).Result.Version;
        await cluster.SetQuotaAsync("{q}/full/", 1);

        var move = Command.Atomic([Check("somewhere else", outside), Delete("somewhere else"), Put("full/b", Value)]);
        Assert.Equal(ResultCode.Overloaded, (await cluster[0].Gateway.ExecuteAsync(move, CallOptions.Default)).Result.Code);
    }

    [SimulatedFact]
    public async Task Moves_that_grow_may_exceed_a_full_quota_by_a_tenth()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        var gateway = cluster[0].Gateway;
        var value = new string('x', 995);
        var result = (await gateway.PutAsync("{q}/a", value)).Result;
        await cluster.SetQuotaAsync("{q}/", 1000);
        Assert.Equal(ResultCode.Overloaded, (await gateway.PutAsync("{q}/b", "")).Result.Code);

        while (result.Code == ResultCode.Ok)
        {
            value += Value;
            var move = Command.Atomic([Check("a", result.Version), Delete("a"), Put("a", value)]);
            result = (await gateway.ExecuteAsync(move, CallOptions.Default)).Result;
            Assert.InRange(value.Length, 0, 2000);
        }

        Assert.Equal((ResultCode.Overloaded, 1100), (result.Code, (await cluster.QuotaAsync("{q}/")).Bytes));
    }

    private static Command Check(string name, Version version) => Command.Check(Bytes("{q}/" + name), version);

    private static Command Delete(string name) => Command.Delete(Bytes("{q}/" + name));

    private static Command Put(string name, string value) => Command.Put(Bytes("{q}/" + name), Bytes(value));
}
