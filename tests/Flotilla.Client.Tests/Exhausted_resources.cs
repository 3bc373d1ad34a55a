using Flotilla.Contracts.Calls;

namespace Flotilla.Client.Tests;

/// <summary>Refusals that only more space cures. The clock never advances, so a call that paused for a retry would hang.</summary>
public sealed class Exhausted_resources : ClientTest
{
    public Exhausted_resources() => Clock = new ManualClock();

    [Theory, InlineData("quota", ExhaustedResource.Quota), InlineData("disk", ExhaustedResource.Disk)]
    public async Task A_write_ends_at_the_first_refusal_and_says_what_is_full(string name, ExhaustedResource resource)
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = _ => Full(name);
        using var client = Make(server);
        var put = await client.PutAsync(Bytes("a"), Bytes("1"), cancel: Token);
        Assert.Equal((CallOutcome.Unavailable, "overloaded", resource), (put.Outcome, put.Error!.Code, put.Error.Exhausted));
        Assert.Single(server.Requests);
    }

    [Fact]
    public async Task A_batch_does_not_repeat_the_refused_command()
    {
        await using var server = await NodeProxy.StartAsync(Clock);
        server.Script = static seen => seen.Key == "b" ? Full("quota") : null;
        using var client = Make(server);
        BatchCommand[] puts = [BatchCommand.Put(Bytes("a"), Bytes("1")), BatchCommand.Put(Bytes("b"), Bytes("2"))];
        var results = await client.BatchAsync(puts, cancel: Token);
        Assert.Equal((CallOutcome.Ok, ExhaustedResource.Quota), (results[0].Outcome, results[1].Error!.Exhausted));
        Assert.Equal("a b", string.Join(' ', server.Requests.Select(static seen => seen.Key)));
    }

    [Fact]
    public void A_write_in_doubt_goes_on_asking_for_its_result()
    {
        var policy = PolicyOf(new FlotillaClientOptions { Endpoints = [] });
        Assert.True(policy.Answered(new Reply(Said.Nothing, new CallError("timeout", "", 0)), default, TimeSpan.Zero));
        Assert.True(policy.Answered(Refusal, default, TimeSpan.Zero));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Only_a_copy_of_data_waits_for_space(bool waitsForSpace)
    {
        var policy = PolicyOf(new FlotillaClientOptions { Endpoints = [], WaitsForSpace = waitsForSpace });
        Assert.Equal(waitsForSpace, policy.Answered(Refusal, default, TimeSpan.Zero));
    }

    private static Reply Refusal => new(Said.NotNow, new CallError("overloaded", "", 429) { Exhausted = ExhaustedResource.Quota });

    private static Twist.Refuse Full(string name) => new(429, "overloaded", RetryAfter: "1") { Exhausted = name };

    private static RequestRetryPolicy PolicyOf(FlotillaClientOptions options) =>
        new(FlotillaClient.PutOf(Bytes("a"), Bytes("1"), null), new WriteKeys(options), options, static () => 0);
}
