using System.Diagnostics;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// The span and the duration of one call, by OpenTelemetry's conventions for database clients. Keys and values are left out, since they
/// may be secret.
/// </summary>
internal sealed class MeasuredCall : IDisposable
{
    private readonly TimeProvider _time;
    private readonly long _started;
    private readonly Activity? _activity;
    private TagList _tags;
    private bool _hasEnded;

    private MeasuredCall(string operation, HostPort server, TimeProvider time)
    {
        (_time, _started) = (time, time.GetTimestamp());
        _tags = new TagList
        {
            { "db.system.name", "flotilla" },
            { "db.operation.name", operation },
            { "server.address", server.Host },
            { "server.port", server.Port },
        };
        _activity = Telemetry.Source.StartActivity(operation, ActivityKind.Client, default(ActivityContext), _tags);
    }

    /// <summary>Begins to measure; null if nobody listens.</summary>
    public static MeasuredCall? Begin(string operation, HostPort server, TimeProvider time) =>
        Telemetry.Source.HasListeners() || Telemetry.Calls.Enabled ? new MeasuredCall(operation, server, time) : null;

    /// <summary>Takes the result of the call. A condition that did not hold is no error, but must not look like a write.</summary>
    public void End(CallOutcome outcome)
    {
        _hasEnded = true;
        if (outcome == CallOutcome.VersionMismatch)
        {
            Tag("db.response.status_code", "version_mismatch");
        }
    }

    /// <summary>Takes the failure of the call.</summary>
    public void End(CallError failure)
    {
        _hasEnded = true;
        Tag("error.type", failure.Code);
        if (failure.Status != 0)
        {
            Tag("db.response.status_code", failure.Code);
        }

        _activity?.SetStatus(ActivityStatusCode.Error, failure.Code);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (!_hasEnded)
        {
            End(new CallError("interrupted", "", 0));
        }

        Telemetry.Calls.Record(_time.GetElapsedTime(_started).TotalSeconds, _tags);
        _activity?.Dispose();
    }

    private void Tag(string name, string value)
    {
        _tags.Add(name, value);
        _activity?.SetTag(name, value);
    }
}
