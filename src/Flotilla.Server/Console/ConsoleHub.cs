using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Console;

/// <summary>
/// Sends the console's sections to the open pages. Once a second, while a page is open, it asks all nodes for their reports and
/// builds each section once for all pages. A page receives only the sections that have changed. Thread-safe.
/// </summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="reports">The reports of all processes.</param>
/// <param name="logger">Logs defects.</param>
/// <param name="stopping">Cancelled when the process stops.</param>
internal sealed partial class ConsoleHub(IGateway gateway, IReports reports, ILogger logger, CancellationToken stopping)
{
    /// <summary>How long to wait for reports. Later ones are shown in the next second.</summary>
    private const int AnswerMs = 150;

    private readonly Lock _gate = new();
    private TaskCompletionSource _reported = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IReadOnlyList<Section> _sections = [];
    private int _pages;
    private bool _isRunning;

    /// <summary>The latest version of a section.</summary>
    private sealed record Section(string Name, long Version, byte[] Json);

    /// <summary>Sends updates to a page until it is closed or the process stops.</summary>
    /// <param name="greet">Returns the first section as it is now; null ends the stream, because the user may see nothing any more.</param>
    /// <param name="output">The stream.</param>
    /// <param name="gone">Cancelled when the page is closed.</param>
    public async Task FollowAsync(Func<HelloSection?> greet, PipeWriter output, CancellationToken gone)
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(stopping, gone);
        Enter();
        try
        {
            var seen = new Dictionary<string, long>(StringComparer.Ordinal);
            var known = "";
            byte[] greeting = [];
            while (!ended.IsCancellationRequested && greet() is { } hello)
            {
                var greets = JsonSerializer.SerializeToUtf8Bytes(hello, ConsoleJson.Default.HelloSection);
                if (!greets.AsSpan().SequenceEqual(greeting))
                {
                    greeting = greets;
                    Write(output, "hello", greeting);
                }

                Task next;
                IReadOnlyList<Section> sections;
                lock (_gate)
                {
                    (next, sections) = (_reported.Task, _sections);
                }

                foreach (var section in sections.Where(section => seen.GetValueOrDefault(section.Name) != section.Version))
                {
                    seen[section.Name] = section.Version;
                    Write(output, section.Name, section.Json);
                }

                var reported = reports.All;
                var names = string.Join(' ', reported.Select(static process => process.Name).Order());
                if (names != known)
                {
                    known = names;
                    Write(
                        output, "past",
                        JsonSerializer.SerializeToUtf8Bytes(
                            ConsoleSections.Past(gateway.Status, reported, Now), ConsoleJson.Default.PastSection));
                }

                if ((await output.FlushAsync(CancellationToken.None)).IsCompleted)
                {
                    return;
                }

                await next.Until(ended.Token).Quietly();
            }
        }
        finally
        {
            lock (_gate)
            {
                _pages--;
            }
        }
    }

    private static long Now => Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();

    private void Enter()
    {
        lock (_gate)
        {
            _pages++;
            if (!_isRunning)
            {
                _isRunning = true;
                _ = RunAsync();
            }
        }
    }

    private async Task RunAsync()
    {
        // The reports of other nodes arrive a moment after the first update.
        for (var pauseMs = AnswerMs; !stopping.IsCancellationRequested; pauseMs = 1000 - (int)((Now - AnswerMs) % 1000))
        {
            try
            {
                reports.Request();
                Make();
            }
            catch (Exception e)
            {
                LogBroken(logger, e);
            }

            await Machine.Current.Delay(pauseMs, stopping).Quietly();
            lock (_gate)
            {
                if (_pages == 0)
                {
                    _sections = [];
                    _isRunning = false;
                    reports.Forget();
                    return;
                }
            }
        }
    }

    private void Make()
    {
        var (status, reported, now) = (gateway.Status, reports.All, Now);
        Section[] sections =
        [
            Of("cluster", ConsoleSections.Cluster(status, reported), ConsoleJson.Default.ClusterSection),
            Of("ring", ConsoleSections.Ring(status), ConsoleJson.Default.RingSection),
            Of("replicas", ConsoleSections.Replicas(reported), ConsoleJson.Default.IReadOnlyListReplicaPart),
            Of("numbers", ConsoleSections.Numbers(status, reported, now), ConsoleJson.Default.NumbersSection),
            Of("timeline", ConsoleSections.Timeline(reported), ConsoleJson.Default.IReadOnlyListIncidentPart),
        ];
        lock (_gate)
        {
            _sections = sections;
            _reported.SetResult();
            _reported = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    private Section Of<T>(string name, T section, JsonTypeInfo<T> type)
    {
        var json = JsonSerializer.SerializeToUtf8Bytes(section, type);
        var before = _sections.FirstOrDefault(section => section.Name == name);
        return before is not null && before.Json.AsSpan().SequenceEqual(json)
            ? before
            : new Section(name, (before?.Version ?? 0) + 1, json);
    }

    [LoggerMessage(1016, LogLevel.Error, "Internal error in the console: it shows data from a second ago. "
        + "Please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception);

    // JSON has no line breaks outside of escapes, so the data is one line.
    private static void Write(PipeWriter output, string name, byte[] json)
    {
        output.Write("event: "u8);
        Encoding.ASCII.GetBytes(name, output);
        output.Write("\ndata: "u8);
        output.Write(json);
        output.Write("\n\n"u8);
    }
}
