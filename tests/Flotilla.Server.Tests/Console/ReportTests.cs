using System.Text.Json;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Http;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Tests.Console;

/// <summary>What programs receive from <c>/console/report</c>, and what they send to <c>/console/scale</c>.</summary>
public sealed class ReportTests
{
    [Fact]
    public async Task A_report_waits_for_every_living_node_and_has_all_sections()
    {
        var reports = new FakeReports();
        await using var door = await StartAsync(reports);
        var report = (await door.GetAsync("/console/report")).Json;
        Assert.Equal("n1 n2", Names(report.GetProperty("numbers").GetProperty("nodes")));
        Assert.Equal(60.0, report.GetProperty("numbers").GetProperty("total").GetProperty("writes").GetDouble());
        Assert.Equal(6, report.GetProperty("nextShard").GetInt32());
        Assert.Equal("time cluster nextShard isPaused ring replicas numbers past timeline", Names(report));
    }

    [Fact]
    public async Task What_an_auto_scaler_says_is_shown_as_an_incident()
    {
        var reports = new FakeReports();
        await using var door = await StartAsync(reports);
        const string Text = "5 nodes & 5 shards: <b>too many</b> requests";
        var reported = await door.SendAsync("POST", $"/console/scale?text={Uri.EscapeDataString(Text)}");
        Assert.Equal((200, "scale", Text), (reported.Status, reported.Of("kind"), reported.Of("text")));
        var shown = Assert.Single((await door.GetAsync("/console/report")).Json.GetProperty("timeline").EnumerateArray().ToArray());
        Assert.Equal(Text, shown.GetProperty("text").GetString());
    }

    [Theory]
    [InlineData("")]
    [InlineData("?text=")]
    [InlineData("?text=%zz")]
    [InlineData("?text=LONG")]
    public async Task A_note_without_a_fitting_text_is_refused(string query)
    {
        var reports = new FakeReports();
        await using var door = await StartAsync(reports);
        var target = "/console/scale" + query.Replace("LONG", new string('x', 1001), StringComparison.Ordinal);
        (await door.SendAsync("POST", target)).IsProblem(400, "bad_request");
        Assert.Empty(reports.Reported);
    }

    [SimulatedFact]
    public async Task A_request_that_the_listener_refuses_for_load_is_counted_and_others_are_not()
    {
        var reports = new FakeReports();
        await using var door = await HttpFixture.StartAsync(static options => options with { MaxInFlight = 0 }, reports: reports);
        (await door.GetAsync("/kv/a")).IsProblem(429, "overloaded");
        (await door.GetAsync("/nowhere")).IsProblem(404, "unknown_route");
        await Claim.WithinAsync(0.01, () => reports.Refused == 1, "the refusal was counted");
    }

    private static string Names(JsonElement members) => string.Join(' ', members.EnumerateObject().Select(static member => member.Name));

    private static Task<HttpFixture> StartAsync(FakeReports reports)
    {
        var gateway = new FakeGateway { Status = Statuses.Node() with { HighestShard = new ShardId(5) } };
        return HttpFixture.StartAsync(gateway: gateway, reports: reports);
    }

    /// <summary>Two nodes, of which the second answers at the third poll.</summary>
    private sealed class FakeReports : IReports
    {
        private int _checks;

        public List<Incident> Reported { get; } = [];

        public int Refused { get; private set; }

        public IReadOnlyList<ProcessReport> All => ++_checks < 3 ? [Of("n1", 20)] : [Of("n1", 20), Of("n2", 40)];

        public void Request() => _checks = 0;

        public void Forget() => Assert.Fail("nobody has looked at the page");

        public void Tell(Incident incident) => Reported.Add(incident);

        public void Refuse() => Refused++;

        private ProcessReport Of(string node, long writes)
        {
            var latest = new NodeSample(1_000, 1) { ServedWrites = writes };
            return new ProcessReport(
                new NodeId(node), IsRouter: false, new NodeReport(latest, [], [], node == "n1" ? [.. Reported] : []), 0);
        }
    }
}
