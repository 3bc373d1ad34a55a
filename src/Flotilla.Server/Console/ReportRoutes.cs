using System.Text;
using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server.Http;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Console;

/// <summary>Routes for programs: the console's data as one document, and messages of an auto-scaler.</summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="reports">The reports of all processes; null if it collects none.</param>
internal sealed class ReportRoutes(IGateway gateway, IReports? reports)
{
    private const int TimeoutMs = 1000;
    private const int PollIntervalMs = 20;

    /// <summary>Asks every node. Answers when all live nodes have answered, at the latest after a second.</summary>
    public async Task Report(HttpExchange exchange)
    {
        if (reports is not { } reported)
        {
            await exchange.Fail(Problems.NotJoined);
            return;
        }

        var requested = Machine.Current.GetTimestamp();
        reported.Request();
        while (Machine.Current.GetElapsedTime(requested).TotalMilliseconds is < TimeoutMs and var ms && !HaveAnswered(reported.All, ms))
        {
            await Machine.Current.Delay(PollIntervalMs);
        }

        var (status, all, now) = (gateway.Status, reported.All, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds());
        exchange.ResponseHeaders.CacheControl = "no-store";
        var report = new ReportSection(
            now,
            ConsoleSections.Cluster(status, all),
            status.HighestShard.Value + 1,
            status.Shards.Any(static shard => shard.IsPaused),
            ConsoleSections.Ring(status),
            ConsoleSections.Replicas(all),
            ConsoleSections.Numbers(status, all, now),
            ConsoleSections.Past(status, all, now),
            ConsoleSections.Timeline(all));
        await exchange.Send(200, report, ConsoleJson.Default.ReportSection);
    }

    /// <summary>Adds an auto-scaler's message to the incidents of this process.</summary>
    public async Task Scale(HttpExchange exchange, string query)
    {
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        var text = fields["text"];
        if (problem is not null || text is null || Encoding.UTF8.GetByteCount(text) > Incident.MaxTextBytes)
        {
            problem ??= $"\"text\" is needed: a sentence of at most {Incident.MaxTextBytes} bytes.";
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        if (reports is not { } reported)
        {
            await exchange.Fail(Problems.NotJoined);
            return;
        }

        var incident = new Incident(Machine.Current.GetUtcNow().ToUnixTimeMilliseconds(), IncidentKind.Scale, text);
        reported.Tell(incident);
        await exchange.Send(200, ConsoleSections.Of(incident), ConsoleJson.Default.IncidentPart);
    }

    private bool HaveAnswered(IReadOnlyList<ProcessReport> all, double sinceMs) =>
        gateway.Status.Nodes.Where(static node => node.Alive)
            .All(node => all.Any(process => process.Name == node.Node && process.AgeMs <= sinceMs));
}
