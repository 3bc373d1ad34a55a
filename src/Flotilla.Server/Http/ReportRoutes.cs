using System.Text;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server.Console;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Http;

/// <summary>Routes for programs: the console's data as one document, and messages of an auto-scaler.</summary>
internal sealed class ReportRoutes(RouteServices services)
{
    private const int TimeoutMs = 1000;
    private const int PollIntervalMs = 20;

    private readonly IReports _reports = services.Served.Cluster.Reports;

    /// <summary>Asks every node. Answers when all live nodes have answered, at the latest after a second.</summary>
    public Task Report(HttpExchange exchange, RequestTarget _) => ReportAsync(exchange);

    /// <summary>Adds an auto-scaler's message to the incidents of this process.</summary>
    public Task Scale(HttpExchange exchange, RequestTarget target) => ScaleAsync(exchange, target.Query.ToString());

    private async Task ReportAsync(HttpExchange exchange)
    {
        var requestedAt = Machine.Current.GetTimestamp();
        _reports.Request();
        while (true)
        {
            var waitedMs = Machine.Current.GetElapsedTime(requestedAt).TotalMilliseconds;
            if (waitedMs >= TimeoutMs || HaveAnswered(_reports.All, waitedMs))
            {
                break;
            }

            await Machine.Current.Delay(PollIntervalMs);
        }

        var status = services.Gateway.Status;
        var reports = _reports.All;
        var nowMs = Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();
        exchange.ResponseHeaders.CacheControl = "no-store";
        var report = new ReportSection(
            nowMs,
            ConsoleSections.Cluster(status, reports),
            NextShard: status.HighestShard.Value + 1,
            IsPaused: status.Shards.Any(static shard => shard.IsPaused),
            ConsoleSections.Ring(status),
            ConsoleSections.Replicas(reports),
            ConsoleSections.Numbers(status, reports, nowMs),
            ConsoleSections.Past(status, reports, nowMs),
            ConsoleSections.Timeline(reports));
        await exchange.Send(200, report, ConsoleJson.Default.ReportSection);
    }

    private async Task ScaleAsync(HttpExchange exchange, string query)
    {
        exchange.ResponseHeaders.CacheControl = "no-cache";
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        var text = fields["text"];
        if (problem is not null || text is null || Encoding.UTF8.GetByteCount(text) > Incident.MaxTextBytes)
        {
            problem ??= $"\"text\" is needed: a sentence of at most {Incident.MaxTextBytes} bytes.";
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        var incident = new Incident(Machine.Current.GetUtcNow().ToUnixTimeMilliseconds(), IncidentKind.Scale, text);
        _reports.Tell(incident);
        await exchange.Send(200, ConsoleSections.Of(incident), ConsoleJson.Default.IncidentPart);
    }

    // Whether each live node has a report that arrived within the last sinceMs, and so after the request.
    private bool HaveAnswered(IReadOnlyList<ProcessReport> reports, double sinceMs) =>
        services.Gateway.Status.Nodes.Where(static node => node.Alive)
            .All(node => reports.Any(process => process.Name == node.Node && process.AgeMs <= sinceMs));
}
