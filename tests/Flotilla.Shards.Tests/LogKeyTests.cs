using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>Idempotency keys that a shard issues for a stretch of its log (<see cref="LogKeys"/>).</summary>
public sealed class LogKeyTests
{
    [Fact]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "52")]
    public void Behind_its_stretch_of_the_log_a_key_tells_for_certain_what_became_of_its_write()
    {
        var fleet = Fleet.Led(3);
        var done = Command.Put(B("k"), B("1")) with { WriteIdentity = new WriteIdentity.ByKey(Issue(fleet)) };
        var lost = Command.Put(B("k"), B("2")) with { WriteIdentity = new WriteIdentity.ByKey(Issue(fleet)) };
        var first = fleet.Result(fleet.Execute(fleet.Leader, done));
        Assert.Equal(ResultCode.Ok, first.Code);

        // During an epoch the executed write stays known. The other one is refused for good.
        Switch(fleet, ShardMode.Quorum);
        Assert.Equal((first.Code, first.Version), Reported(done));
        Assert.Equal((ResultCode.KeyExpired, default), Reported(lost));

        // The refusal also holds in the next stretch of the log, however late the attempt is.
        Switch(fleet, ShardMode.Raft);
        Assert.Equal((first.Code, first.Version), Reported(done));
        Assert.Equal((ResultCode.KeyExpired, new Data.Version(1, 2, 0, 0)), Reported(lost));
        Assert.Equal("1", Text(fleet.Result(fleet.Get(fleet.Leader, "k")).Value));

        // A key of a future stretch is valid from now on, and its write is executed once.
        var early = Command.Put(B("k"), B("3")) with { WriteIdentity = new WriteIdentity.ByKey(B("flotilla:log:1.4:a")) };
        var then = Reported(early);
        Assert.Equal(ResultCode.Ok, then.Item1);
        Switch(fleet, ShardMode.Async);
        Switch(fleet, ShardMode.Raft);
        Assert.Equal(then, Reported(early));
        Assert.Equal("3", Text(fleet.Result(fleet.Get(fleet.Leader, "k")).Value));

        (ResultCode, Data.Version) Reported(Command command)
        {
            var result = fleet.Result(fleet.Execute(fleet.Leader, command));
            return (result.Code, result.Version);
        }
    }

    [Theory]
    [InlineData("flotilla:log:3.7:ab", true)]
    [InlineData("flotilla:log:3.7", false)]
    [InlineData("flotilla:log:3:ab", false)]
    [InlineData("flotilla:log:-3.7:ab", false)]
    [InlineData("flotilla:log:", false)]
    [InlineData("mine", false)]
    public void Only_a_whole_key_names_a_stretch(string key, bool isOne)
    {
        Assert.Equal(isOne, LogKeys.TryRead(B(key), out var stretch));
        Assert.Equal(isOne ? new Data.Version(3, 7, 0, 0) : default, stretch);
    }

    private static byte[] Issue(Fleet fleet)
    {
        var answer = fleet.Result(
            fleet.Execute(fleet.Leader, Command.Put(B("k"), default) with { WriteIdentity = new WriteIdentity.NameWanted() }));
        Assert.Equal(ResultCode.InOtherMode, answer.Code);
        return LogKeys.Draw(answer.Version);
    }

    private static void Switch(Fleet fleet, ShardMode mode) =>
        fleet.Until(
            () => fleet.Leader.Replica!.Registers.SwitchMode(mode, force: false, fleet.Clock(fleet.Leader)).State == SwitchState.Done);
}
