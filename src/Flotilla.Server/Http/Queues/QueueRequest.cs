using System.Globalization;
using System.Text;
using System.Text.Unicode;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Node;

namespace Flotilla.Server.Http.Queues;

/// <summary>The validated query of a request under <c>/queues</c>.</summary>
/// <param name="Prefix">The application's key prefix.</param>
/// <param name="Queue">The queue; null if the request lists all queues.</param>
/// <param name="Call">The caller and the timeout.</param>
internal sealed record QueueRequest(string Prefix, QueueKeys? Queue, CallOptions Call)
{
    /// <summary>The most jobs on one page.</summary>
    public const int MaxLimit = 1000;

    /// <summary>The state of the jobs to list or purge.</summary>
    public JobState State { get; init; }

    /// <summary>Selects only the jobs with this ID; null for all jobs.</summary>
    public string? Id { get; init; }

    /// <summary>The most jobs to list.</summary>
    public int Limit { get; init; }

    /// <summary>Where the request continues; null for the first page.</summary>
    public QueueCursor? Cursor { get; init; }

    /// <summary>Parses the query of a route. Returns null, with an error for the client, if the query is invalid.</summary>
    public static QueueRequest? Parse(
        QueueOperation operation, HttpExchange exchange, ReadOnlySpan<char> text, RequestLimits limits, out string? problem)
    {
        if (!QueryParameters.TryParse(text, ParametersOf(operation), strict: true, out var query, out problem))
        {
            return null;
        }

        problem = CallParameters.TryParse(exchange, query, limits, out var call);
        if (problem is not null)
        {
            return null;
        }

        if (Decode(query.Prefix) is not { } prefix || Decode(query.Name) is not { } name || Decode(query.Id) is not { } id)
        {
            problem = "\"prefix\", \"name\" and \"id\" must be percent-encoded UTF-8.";
            return null;
        }

        var isSearch = operation == QueueOperation.FindPrefixes;
        var needsName = !isSearch && operation != QueueOperation.ListQueues;
        var namesQueue = needsName || query.Has(Parameters.Name);
        var state = query.Has(Parameters.State) ? JobKey.StateOf(query.State) : JobState.Dead;
        var limit = query.Has(Parameters.Limit) ? LimitOf(query.Limit) : RecordRules.DefaultPage;
        var cursor = QueueCursor.Parse(query.Cursor);

        // Each line checks one parameter, and the first error is reported.
        problem = (isSearch ? null : QueueKeys.PrefixRefusal(prefix))
            ?? (namesQueue ? QueueKeys.NameRefusal(name) : null)
            ?? (state is null ? "\"state\" must be waiting, delayed, running or dead." : null)
            ?? (limit is null ? $"\"limit\" must be a number from 1 to {MaxLimit}." : null)
            ?? (cursor is null && !query.Cursor.IsEmpty ? "\"cursor\" must come from an earlier response of this route." : null)
            ?? (query.Has(Parameters.Id) && id is "" ? "\"id\" must not be empty. Leave it out to select all jobs." : null);
        if (problem is not null)
        {
            return null;
        }

        return new QueueRequest(prefix, namesQueue ? new QueueKeys(prefix, name) : null, call)
        {
            State = state!.Value,
            Id = id is "" ? null : id,
            Limit = limit!.Value,
            Cursor = cursor,
        };
    }

    private static Parameters ParametersOf(QueueOperation operation) => Parameters.Prefix | Parameters.Forward | operation switch
    {
        QueueOperation.ListQueues => Parameters.Name | Parameters.Cursor,
        QueueOperation.ListJobs => Parameters.Name | Parameters.Cursor | Parameters.State | Parameters.Id | Parameters.Limit,
        QueueOperation.Retry => Parameters.Name | Parameters.Cursor | Parameters.Id,
        QueueOperation.Purge => Parameters.Name | Parameters.Cursor | Parameters.State | Parameters.Id,
        QueueOperation.ReadTime => Parameters.Name,
        _ => Parameters.Cursor,
    };

    private static int? LimitOf(ReadOnlySpan<char> text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var limit) && limit is > 0 and <= MaxLimit ? limit : null;

    private static string? Decode(ReadOnlySpan<char> raw) =>
        PercentEncoding.TryDecode(raw, plusIsSpace: true, out var bytes) && Utf8.IsValid(bytes) ? Encoding.UTF8.GetString(bytes) : null;
}
