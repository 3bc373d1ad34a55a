using System.Collections.Concurrent;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Operations.Meters;

/// <summary>The reports of a cluster's processes, for the console. Thread-safe.</summary>
public interface IReports
{
    /// <summary>
    /// Asks every reachable process for its report. The answers are in <see cref="All"/> a moment later. Call it once a second
    /// while a console page is open.
    /// </summary>
    void Request();

    /// <summary>
    /// The last report of each process, including this one, with the collected history. Empty before the first <see cref="Request"/>.
    /// </summary>
    IReadOnlyList<ProcessReport> All { get; }

    /// <summary>
    /// Deletes the reports of other processes, when no console page is open. Answers that are still on their way are dropped too.
    /// </summary>
    void Forget();

    /// <summary>Stores an incident for this process's report.</summary>
    void Tell(Incident incident);

    /// <summary>Counts a request that a listener has refused because there are too many.</summary>
    void Refuse();
}

/// <summary>The report of a process.</summary>
/// <param name="Name">The node id, or the router's name.</param>
/// <param name="IsRouter">The process has no replicas.</param>
/// <param name="Report">The last report, with the history and the incidents of all earlier ones.</param>
/// <param name="AgeMs">Milliseconds since the report arrived.</param>
public sealed record ProcessReport(NodeId Name, bool IsRouter, NodeReport Report, double AgeMs);

/// <summary>Asks other processes for their reports and stores them.</summary>
/// <param name="self">This process.</param>
/// <param name="isRouter">It has no replicas.</param>
/// <param name="own">This process's own report.</param>
/// <param name="links">The streams to the others.</param>
internal sealed class Reports(NodeId self, bool isRouter, NodeMeters own, Func<IEnumerable<PeerLink>> links) : IReports
{
    // The most that is stored for another process, whatever it sends: one hour.
    private const int MaxPast = NodeReport.MemorySeconds / NodeSample.PastSeconds;
    private const int MaxIncidents = 1000;

    private const long WholeHistory = 1; // A start time before every sample.

    private readonly ConcurrentDictionary<NodeId, bool> _down = [];
    private volatile ConcurrentDictionary<NodeId, ReceivedReport>? _reported; // Null while nobody asks.

    /// <inheritdoc/>
    public IReadOnlyList<ProcessReport> All
    {
        get
        {
            var now = NodeClock.Now;
            var all = (_reported ?? []).Select(pair => new ProcessReport(
                pair.Key, pair.Value.IsRouter, Earlier(pair.Value.Report, pair.Value.AheadSeconds), now.MsSince(pair.Value.At)));
            return own.Since(0) is { } report ? [new ProcessReport(self, isRouter, report, 0), .. all] : [.. all];
        }
    }

    /// <inheritdoc/>
    public void Request()
    {
        var reported = _reported ??= [];
        foreach (var link in links())
        {
            // Ask only for the history after the last sample that is known here. Times are in seconds since 1970.
            var past = reported.GetValueOrDefault(link.Peer)?.Report.Past;
            var from = past is [.., var last] ? last.Time + last.Seconds : WholeHistory;
            link.Session?.RequestReport(from);
        }
    }

    /// <inheritdoc/>
    public void Forget() => _reported = null;

    /// <inheritdoc/>
    public void Tell(Incident incident) => own.Tell(incident);

    /// <inheritdoc/>
    public void Refuse() => own.Refuse();

    /// <summary>A stream with another process has opened.</summary>
    public void NoteUp(Hello process)
    {
        if (_down.TryRemove(process.Node, out _))
        {
            own.Tell(new Incident(NodeClock.Read().WallMs, IncidentKind.NodeUp, $"{process.Node} answers again.") { Node = process.Node });
        }
    }

    /// <summary>A stream with another process has ended.</summary>
    public void NoteDown(Hello process)
    {
        if (process.IsRouter || links().Any(link => link.Peer == process.Node && link.Session is not null))
        {
            return; // Routers are not reported, and neither is a node that is already connected again.
        }

        var isNewlyDown = _down.TryAdd(process.Node, true);
        if (isNewlyDown)
        {
            own.Tell(new Incident(NodeClock.Read().WallMs, IncidentKind.NodeDown, $"{process.Node} does not answer any more.")
            {
                Node = process.Node,
            });
        }
    }

    /// <summary>Answers the request of another process.</summary>
    public void Answer(PeerSession session, long from)
    {
        if (own.Since(from) is { } report)
        {
            session.SendReport(report);
        }
    }

    /// <summary>Stores a received report, and adds it to the known history.</summary>
    public void Take(Hello from, NodeReport report)
    {
        var clockAheadMs = links().FirstOrDefault(link => link.Peer == from.Node)?.Session?.ClockAheadMs ?? 0;
        _reported?.AddOrUpdate(
            from.Node,
            static (_, received) => received,
            static (_, before, received) => received with { Report = MergeHistory(before.Report, received.Report) },
            new ReceivedReport(from.IsRouter, report, NodeClock.Now, (long)Math.Round(clockAheadMs / 1000.0)));
    }

    /// <summary>
    /// Shifts a report whose sender's clock is ahead back to the clock of this process. Otherwise the node would be missing in charts.
    /// </summary>
    internal static NodeReport Earlier(NodeReport report, long seconds) => seconds == 0 ? report : report with
    {
        Latest = report.Latest with { Time = report.Latest.Time - seconds },
        Past = [.. report.Past.Select(sample => sample with { Time = sample.Time - seconds })],
        Incidents = [.. report.Incidents.Select(incident => incident with { TimeMs = incident.TimeMs - (seconds * 1000) })],
    };

    private static NodeReport MergeHistory(NodeReport before, NodeReport received)
    {
        var knownUntil = before.Past is [.., var last] ? last.Time + last.Seconds : 0;
        if (received.Latest.Time < knownUntil - NodeSample.PastSeconds)
        {
            return received; // The sender's clock was set back. The next report has its whole history.
        }

        var known = before.Incidents.ToHashSet();
        var newIncidents = received.Incidents.Where(incident => !known.Contains(incident));
        return received with
        {
            Past = [.. before.Past.Concat(received.Past.Where(sample => sample.Time >= knownUntil)).TakeLast(MaxPast)],
            Incidents = [.. before.Incidents.Concat(newIncidents).TakeLast(MaxIncidents)],
        };
    }

    private sealed record ReceivedReport(bool IsRouter, NodeReport Report, Instant At, long AheadSeconds);
}
