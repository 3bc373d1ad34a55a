using Flotilla.Node;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Server.Tests.Http;

/// <summary>Several keys in one request.</summary>
public sealed class TogetherTests
{
    [Fact]
    public async Task Several_records_come_in_the_order_asked_for_and_those_that_are_not_there_are_named()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.PutAsync("/kv/%7Bu%7Dname", "Ann");
        await door.PutAsync("/kv/a,b", "comma");
        var answer = await door.GetAsync("/kv?keys=%7Bu%7Dname,none,a%2Cb,%ff");
        Assert.Equal(200, answer.Status);
        Assert.Equal(
            "{u}name=Ann a,b=comma",
            string.Join(
                ' ', answer.Json.GetProperty("items").EnumerateArray().Select(i => $"{i.GetProperty("key")}={i.GetProperty("value")}")));
        Assert.Equal("""[{"key":"none"},{"keyBase64":"/w=="}]""", answer.Json.GetProperty("missing").ToString());
    }

    [Theory]
    [InlineData("/kv?keys=a,b")]
    [InlineData("/kv?prefix=")]
    public async Task What_is_read_of_several_records_names_the_modes_that_it_was_read_in_and_whether_any_of_it_may_be_old(string target)
    {
        var gateway = new FakeGateway
        {
            OnScan = _ => new ScanAnswer(ResultCode.Ok, [], null, default, default, null, null)
            {
                Modes = [ShardMode.Raft, ShardMode.Async],
                IsStale = true,
            },
        };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await door.GetAsync(target);
        Assert.Equal(
            ("raft, async", "stale"),
            (answer.Message.Headers.GetValues("Flotilla-Mode").Single(),
                answer.Message.Headers.GetValues("Flotilla-Consistency").Single()));
    }

    [Theory]
    [InlineData("/kv?keys=a,b")]
    [InlineData("/kv?prefix=")]
    public async Task What_was_not_read_names_the_mode_that_it_was_refused_in(string target)
    {
        var gateway = new FakeGateway
        {
            OnScan = _ =>
                new ScanAnswer(ResultCode.UnsupportedInMode, [], null, default, default, null, null) { Modes = [ShardMode.Quorum] },
        };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await door.GetAsync(target);
        Assert.Contains("several keys together", answer.IsProblem(409, "unsupported_in_mode"), StringComparison.Ordinal);
        Assert.Equal("quorum", answer.Message.Headers.GetValues("Flotilla-Mode").Single());
        Assert.False(answer.Message.Headers.Contains("Flotilla-Consistency"));
    }

    [Theory]
    [InlineData("keys=", "empty key")]
    [InlineData("keys=a,,b", "empty key")]
    [InlineData("keys=a,%zz", "percent-encoded")]
    [InlineData("keys=a&prefix=b", "prefix")]
    [InlineData("keys=a&keys=b", "twice")]
    public async Task What_cannot_be_read_is_refused(string query, string why)
    {
        await using var door = await HttpFixture.StartAsync();
        Assert.Contains(why, (await door.GetAsync("/kv?" + query)).IsProblem(400, "bad_request"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task There_is_a_bound_on_how_many()
    {
        await using var door = await HttpFixture.StartAsync();
        Assert.Equal(200, (await door.GetAsync("/kv?keys=" + string.Join(',', Enumerable.Range(0, ScanRequest.MaxKeys)))).Status);
        Assert.Contains(
            "1000",
            (await door.GetAsync("/kv?keys=" + string.Join(',', Enumerable.Range(0, ScanRequest.MaxKeys + 1))))
                .IsProblem(400, "bad_request"),
            StringComparison.Ordinal);
        (await door.GetAsync("/kv?keys=a," + new string('k', ReplicaOptions.LongestKeyBytes + 1))).IsProblem(413, "too_large");
    }
}
