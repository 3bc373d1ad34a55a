using System.Diagnostics;

namespace Flotilla.Client;

/// <summary>The span and the duration of one call of <c>TransactAsync</c>. The spans of its reads and commits are children.</summary>
internal sealed class MeasuredTransaction(TimeProvider time) : IDisposable
{
    private readonly long _started = time.GetTimestamp();
    private readonly Activity? _activity = Telemetry.Source.StartActivity("TRANSACTION");
    private TagList _tags;
    private int _conflicts;

    /// <summary>Counts a run that was dropped because a record had changed.</summary>
    public void Conflict()
    {
        _conflicts++;
        Telemetry.Conflicts.Add(1);
    }

    /// <summary>Takes the exception with which the call ends.</summary>
    public void Fail(Exception failure)
    {
        var type = failure switch
        {
            FlotillaException known => known.Code,
            OperationCanceledException => "interrupted",
            _ => failure.GetType().FullName,
        };
        _tags.Add("error.type", type);
        _activity?.SetTag("error.type", type).SetStatus(ActivityStatusCode.Error, type);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        Telemetry.Transactions.Record(time.GetElapsedTime(_started).TotalSeconds, _tags);
        _activity?.SetTag("flotilla.transaction.conflicts", _conflicts).Dispose();
    }
}
