using System.Text.Json;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Http;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Tests.Console;

public sealed class ConsoleRouteTests
{
    [Fact]
    public async Task The_page_may_speak_to_the_nodes_of_the_cluster_and_to_nobody_else()
    {
        await using var door = await HttpFixture.StartAsync();
        var page = await door.GetAsync("/");
        Assert.Equal((200, "text/html"), (page.Status, page.Type));
        var policy = page.Message.Headers.GetValues("Content-Security-Policy").Single();
        Assert.StartsWith("default-src 'none'; script-src 'self'; style-src 'self';", policy, StringComparison.Ordinal);
        Assert.Contains(" http://127.0.0.1:8001 http://127.0.0.1:8002 http://127.0.0.1:8003;", policy, StringComparison.Ordinal);
        Assert.Equal("text/javascript", (await door.GetAsync("/console/console.js")).Type);
        Assert.Equal("text/css", (await door.GetAsync("/console/console.css")).Type);
        _ = (await door.GetAsync("/console/nowhere")).IsProblem(404, "unknown_route");
    }

    [Fact]
    public async Task A_key_is_found_by_its_hash_tag()
    {
        await using var door = await HttpFixture.StartAsync();
        var place = (await door.GetAsync("/console/key?key=user%7B1%7Dname")).Json;
        Assert.Equal(
            ("user{1}name", "1", 9842),
            (place.GetProperty("key").GetString(), place.GetProperty("hashed").GetString(), place.GetProperty("slot").GetInt32()));
        Assert.Equal(2, place.GetProperty("shard").GetInt32());
        _ = (await door.GetAsync("/console/key")).IsProblem(400, "bad_request");
        _ = (await door.GetAsync("/console/key?key=%zz")).IsProblem(400, "bad_request");
    }

    [Fact]
    public async Task A_change_of_shards_is_previewed()
    {
        await using var door = await HttpFixture.StartAsync();
        var adds = (await door.GetAsync("/console/preview?add=1")).Json;
        Assert.StartsWith("Shard 4 would take ", adds.GetProperty("sentence").GetString(), StringComparison.Ordinal);
        Assert.InRange(adds.GetProperty("slots").GetInt32(), 3000, 16_384);
        Assert.All(adds.GetProperty("moves").EnumerateArray(), static move => Assert.NotEqual(4, move.GetProperty("from").GetInt32()));
        var removes = (await door.GetAsync("/console/preview?remove=2")).Json;
        Assert.Equal("./flotilla remove-shard 2", removes.GetProperty("command").GetString());
        Assert.All(removes.GetProperty("moves").EnumerateArray(), static move => Assert.Equal(2, move.GetProperty("from").GetInt32()));
        _ = (await door.GetAsync("/console/preview?remove=9")).IsProblem(400, "bad_request");
        _ = (await door.GetAsync("/console/preview")).IsProblem(400, "bad_request");
    }

    [Fact]
    public async Task Each_mode_says_what_to_expect_in_this_cluster()
    {
        await using var door = await HttpFixture.StartAsync();
        var modes = (await door.GetAsync("/console/modes")).Json.EnumerateArray().ToArray();
        Assert.Equal(
            "raft CP True, sync CP False, chain CP False, quorum CP False, async AP False",
            string.Join(", ", modes.Select(static m => $"{m.GetProperty("mode")} {m.GetProperty("cap")} {m.GetProperty("isCurrent")}")));
        Assert.EndsWith(
            "Writes continue while 1 of 3 replicas is down.", modes[0].GetProperty("expect").GetString(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_stream_begins_with_every_section_and_asks_nobody_once_the_page_is_gone()
    {
        var reports = new FakeReports();
        await using var door = await HttpFixture.StartAsync(reports: reports);
        using (var stream = new StreamReader(await door.Client.GetStreamAsync(
            new Uri(door.Door.Url + "/console/events"), TestContext.Current.CancellationToken)))
        {
            var seen = new SortedSet<string>(StringComparer.Ordinal);
            while (seen.Count < 7 && await stream.ReadLineAsync(TestContext.Current.CancellationToken) is { } line)
            {
                if (line.StartsWith("event: ", StringComparison.Ordinal))
                {
                    seen.Add(line[7..]);
                }
            }

            Assert.Equal("cluster hello numbers past replicas ring timeline", string.Join(' ', seen));
        }

        await reports.Forgotten.WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
    }

    [Fact]
    public async Task The_page_is_told_who_is_authenticated_and_whether_the_permission_to_change_the_cluster_is_missing()
    {
        var access = new FakeAccess();
        var token = await access.AddAsync("ann", "read");
        await using var door = await HttpFixture.StartAsync(authorizer: access.Authorizer(), reports: new FakeReports());
        door.Client.DefaultRequestHeaders.Authorization = new("Bearer", token);
        using var stream = new StreamReader(await door.Client.GetStreamAsync(
            new Uri(door.Door.Url + "/console/events"), TestContext.Current.CancellationToken));
        Assert.Equal(("ann", "ann cannot change the cluster: the operate permission is missing."), await HelloAsync(stream));

        await access.Users.SetAsync("ann", [Permission.Parse("operate", out _)!], FakeAccess.Timeout);
        Assert.Equal(("ann", null), await HelloAsync(stream));

        await access.Users.RevokeAsync("ann", exceptNewest: false, FakeAccess.Timeout);
        Assert.Null(await HelloAsync(stream));
    }

    /// <summary>The user and the obstacle in the next section of this name; null if the stream ends before.</summary>
    private static async Task<(string? User, string? ReadOnly)?> HelloAsync(StreamReader stream)
    {
        while (await stream.ReadLineAsync(TestContext.Current.CancellationToken) is { } line)
        {
            if (line == "event: hello")
            {
                var data = (await stream.ReadLineAsync(TestContext.Current.CancellationToken))!["data: ".Length..];
                var hello = JsonElement.Parse(data);
                return (hello.GetProperty("user").GetString(), hello.GetProperty("readOnly").GetString());
            }
        }

        return null;
    }

    private sealed class FakeReports : IReports
    {
        private readonly TaskCompletionSource _forgotten = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task Forgotten => _forgotten.Task;

        public IReadOnlyList<ProcessReport> All { get; } = [new(
            new NodeId("n1"), IsRouter: false, new NodeReport(new NodeSample(1, 1), [], [], []), 0)];

        public void Request()
        {
        }

        public void Forget() => _forgotten.TrySetResult();

        public void Tell(Incident incident) => Assert.Fail("nobody has told anything");

        public void Refuse() => Assert.Fail("there is capacity for all requests");
    }
}
