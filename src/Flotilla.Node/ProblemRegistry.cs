using System.Collections.Concurrent;
using Flotilla.Contracts.Http;

namespace Flotilla.Node;

/// <summary>Returns the current problems of one component, each with a <see cref="StatusProblem.Kind"/>. Any thread may call it.</summary>
/// <param name="process">The process that the component belongs to.</param>
public delegate IEnumerable<StatusProblem> ProblemSource(ReportingProcess process);

/// <summary>
/// Collects the problems that a process reports about itself in <c>/status</c> and <c>/readyz?verbose</c>. The only way to report a
/// problem is to register a source. Thread-safe.
/// </summary>
public sealed class ProblemRegistry
{
    private readonly ConcurrentQueue<ProblemSource> _sources = new();

    /// <summary>Adds a source, which is called whenever the status of the process is read.</summary>
    public void Register(ProblemSource source) => _sources.Enqueue(source);

    /// <summary>The current problems of all sources. Retried failures come last, because they are often caused by the others.</summary>
    public IEnumerable<StatusProblem> Collect(ReportingProcess process) =>
        _sources.SelectMany(source => source(process)).OrderBy(static problem => problem.Kind == StatusKinds.Retrying);
}
