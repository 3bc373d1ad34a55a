using Flotilla.Node.Gateways;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The charts of nodes whose clocks are wrong or are set, and whose answers are late.</summary>
public sealed class ReportTimesTests
{
    private static readonly Hello Peer = new(PeerFrame.ProtocolVersion, new("n2"), new(2), 1, 1, null, null, IsRouter: false);

    [Fact]
    public void A_report_is_shown_by_the_clock_of_the_process_that_shows_it()
    {
        var report = Report(5000) with { Incidents = [new Incident(5_000_123, IncidentKind.NodeUp, "n3 answers again.")] };
        var earlier = Reports.Earlier(report, 3600);
        Assert.Equal((1400, 1390, 1_400_123), (earlier.Latest.Time, earlier.Past[0].Time, earlier.Incidents[0].TimeMs));
        Assert.Same(report, Reports.Earlier(report, 0));
    }

    [Fact]
    public void The_past_goes_on_when_a_clock_is_set_back()
    {
        var reports = RequestedReports();
        reports.Take(Peer, Report(5000));
        reports.Take(Peer, Report(5010));
        Assert.Equal([4990, 5000], Assert.Single(reports.All).Report.Past.Select(static sample => sample.Time));
        reports.Take(Peer, Report(1400));
        reports.Take(Peer, Report(1410));
        Assert.Equal([1390, 1400], Assert.Single(reports.All).Report.Past.Select(static sample => sample.Time));
    }

    [Fact]
    public void An_answer_that_arrives_after_the_last_page_was_closed_is_not_shown_on_the_next()
    {
        var reports = RequestedReports();
        reports.Forget();
        reports.Take(Peer, Report(5000));
        reports.Request();
        Assert.Empty(reports.All);
    }

    private static Reports RequestedReports()
    {
        var own = new NodeMeters(new MeterSources(
            static () => null!, static () => [], new CallMeter(), static () => 0, static () => 0, static () => default));
        var reports = new Reports(new("n1"), isRouter: false, own, static () => []);
        reports.Request();
        return reports;
    }

    private static NodeReport Report(long time) => new(new NodeSample(time, 1), [new NodeSample(time - 10, 10)], [], []);
}
