using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http.Admin;

/// <summary>A change of the cluster that a request asks for.</summary>
/// <param name="Audit">Describes the change in the audit log.</param>
/// <param name="RunAsync">Carries out the change, and waits for it at most for the given time.</param>
internal sealed record AdminCommand(string Audit, Func<IClusterChanges, TimeSpan, Task<ChangeAnswer>> RunAsync)
{
    /// <summary>The node that the change is about; none for other changes.</summary>
    public NodeId Node { get; init; }
}

/// <summary>
/// What the routes that change the cluster have in common: reading the form, running the command, and writing the response. Each route has
/// a file in this folder, with a function that parses its fields into an <see cref="AdminCommand"/>.
/// </summary>
internal static class AdminRoute
{
    /// <summary>Makes a route from its parser. The command runs only if the parser has not refused the form.</summary>
    public static Func<RouteServices, RouteHandler> Of(Func<AdminForm, AdminCommand?> parse) => Of(form => Task.FromResult(parse(form)));

    /// <summary>Makes a route from a parser that reads the request's body.</summary>
    public static Func<RouteServices, RouteHandler> Of(Func<AdminForm, Task<AdminCommand?>> parse) =>
        services => (exchange, target) => AnswerAsync(services, parse, exchange, target.Path.ToString(), target.Query.ToString());

    private static async Task AnswerAsync(
        RouteServices services, Func<AdminForm, Task<AdminCommand?>> parse, HttpExchange exchange, string path, string query)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        if (problem is not null)
        {
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        var form = new AdminForm(services, exchange, path, fields);
        form.ValidateSharedFields();
        var timeout = form.Timeout();
        var command = form.Problem is null ? await parse(form) : null;
        if (command is null || form.Problem is not null)
        {
            await exchange.Fail(Problems.BadRequest, form.Problem);
            return;
        }

        exchange.AuditSubject = command.Audit;
        await SendAsync(exchange, command.Node, await command.RunAsync(services.Served.Cluster.Changes, timeout));
    }

    private static Task SendAsync(HttpExchange exchange, NodeId node, ChangeAnswer answer)
    {
        var document = DocumentOf(node, answer);
        if (answer.Code is ChangeCode.Done or ChangeCode.UnderWay)
        {
            return exchange.Send(answer.Code == ChangeCode.Done ? 200 : 202, document, DocumentsJson.Default.ChangeDocument);
        }

        // One shard refused the change, but others may have made it or begun it. The client must learn that.
        var kind = Problems.Of(answer);
        var shards = answer.Shards.Count > 0 ? document.Shards : null;
        return exchange.Fail(kind, Problems.Document(kind, answer.Detail) with { Shards = shards });
    }

    private static ChangeDocument DocumentOf(NodeId node, ChangeAnswer answer) => new(
        node.Value,
        answer.Code == ChangeCode.Done,
        [.. answer.Shards.Select(static shard =>
            new ShardChangeDocument(shard.Shard.Value, shard.Code == ChangeCode.Done, shard.Detail) { Plan = shard.Plan })])
    {
        Revoked = answer.IsRevoked ? true : null,
        Admitted = answer.IsAdmitted ? true : null,
        Warnings = answer.Warnings.Count > 0 ? answer.Warnings : null,
    };
}
