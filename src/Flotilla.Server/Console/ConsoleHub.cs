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
/// <para>A section is one JSON document, which is sent as a server-sent event of the same name. Two sections are built for each page
/// separately: "hello" describes this process and the page's user, and "past" has the charts' samples of the last hour.</para>
/// </summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="reports">The reports of all processes.</param>
/// <param name="logger">Logs defects.</param>
/// <param name="stopping">Cancelled when the process stops.</param>
internal sealed partial class ConsoleHub(IGateway gateway, IReports reports, ILogger logger, CancellationToken stopping)
{
    /// <summary>How long to wait for reports. Later ones are shown in the next second.</summary>
    private const int ReportWaitMs = 150;

    private readonly Lock _gate = new();
    private TaskCompletionSource _nextUpdate = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IReadOnlyList<Section> _sections = [];
    private int _openPages;
    private bool _isRunning;

    /// <summary>The latest version of a section.</summary>
    private sealed record Section(string Name, long Version, byte[] Json);

    /// <summary>Sends updates to a page until it is closed or the process stops.</summary>
    /// <param name="buildHello">Returns the current hello section; null ends the stream, because the user has lost all permissions.</param>
    /// <param name="output">The stream.</param>
    /// <param name="gone">Cancelled when the page is closed.</param>
    public async Task FollowAsync(Func<HelloSection?> buildHello, PipeWriter output, CancellationToken gone)
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(stopping, gone);
        AddPage();
        try
        {
            var sentVersions = new Dictionary<string, long>(StringComparer.Ordinal);
            var processesInSentHistory = "";
            byte[] sentHelloJson = [];
            while (!ended.IsCancellationRequested && buildHello() is { } hello)
            {
                var helloJson = JsonSerializer.SerializeToUtf8Bytes(hello, ConsoleJson.Default.HelloSection);
                if (!helloJson.AsSpan().SequenceEqual(sentHelloJson))
                {
                    sentHelloJson = helloJson;
                    WriteEvent(output, "hello", sentHelloJson);
                }

                Task nextUpdate;
                IReadOnlyList<Section> sections;
                lock (_gate)
                {
                    nextUpdate = _nextUpdate.Task;
                    sections = _sections;
                }

                foreach (var section in sections.Where(section => sentVersions.GetValueOrDefault(section.Name) != section.Version))
                {
                    sentVersions[section.Name] = section.Version;
                    WriteEvent(output, section.Name, section.Json);
                }

                // The history is large, so it is sent only at first, and again when the set of reporting processes changes.
                var reported = reports.All;
                var processes = string.Join(' ', reported.Select(static process => process.Name).Order());
                if (processes != processesInSentHistory)
                {
                    processesInSentHistory = processes;
                    var history = ConsoleSections.Past(gateway.Status, reported, NowMs);
                    WriteEvent(output, "past", JsonSerializer.SerializeToUtf8Bytes(history, ConsoleJson.Default.PastSection));
                }

                if ((await output.FlushAsync(CancellationToken.None)).IsCompleted)
                {
                    return;
                }

                await nextUpdate.Until(ended.Token).Quietly();
            }
        }
        finally
        {
            lock (_gate)
            {
                _openPages--;
            }
        }
    }

    private static long NowMs => Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();

    private void AddPage()
    {
        lock (_gate)
        {
            _openPages++;
            if (!_isRunning)
            {
                _isRunning = true;
                _ = RunAsync();
            }
        }
    }

    // Rebuilds the sections once a second, until the last page is closed.
    private async Task RunAsync()
    {
        // The first update has no reports of other nodes yet, so the second one follows as soon as they can have arrived.
        var pauseMs = ReportWaitMs;
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                reports.Request();
                RebuildSections();
            }
            catch (Exception e)
            {
                LogBroken(logger, e);
            }

            await Machine.Current.Delay(pauseMs, stopping).Quietly();
            lock (_gate)
            {
                if (_openPages == 0)
                {
                    _sections = [];
                    _isRunning = false;
                    reports.Forget();
                    return;
                }
            }

            // Later updates happen ReportWaitMs after each full second of the clock.
            var msSinceLastUpdateTime = (int)((NowMs - ReportWaitMs) % 1000);
            pauseMs = 1000 - msSinceLastUpdateTime;
        }
    }

    private void RebuildSections()
    {
        var status = gateway.Status;
        var reported = reports.All;
        var now = NowMs;
        Section[] sections =
        [
            BuildSection("cluster", ConsoleSections.Cluster(status, reported), ConsoleJson.Default.ClusterSection),
            BuildSection("ring", ConsoleSections.Ring(status), ConsoleJson.Default.RingSection),
            BuildSection("replicas", ConsoleSections.Replicas(reported), ConsoleJson.Default.IReadOnlyListReplicaPart),
            BuildSection("numbers", ConsoleSections.Numbers(status, reported, now), ConsoleJson.Default.NumbersSection),
            BuildSection("timeline", ConsoleSections.Timeline(reported), ConsoleJson.Default.IReadOnlyListIncidentPart),
        ];
        lock (_gate)
        {
            _sections = sections;
            _nextUpdate.SetResult();
            _nextUpdate = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    // Serializes a section. It gets a new version only if its JSON has changed.
    private Section BuildSection<T>(string name, T section, JsonTypeInfo<T> type)
    {
        var json = JsonSerializer.SerializeToUtf8Bytes(section, type);
        var previous = _sections.FirstOrDefault(existing => existing.Name == name);
        return previous is not null && previous.Json.AsSpan().SequenceEqual(json)
            ? previous
            : new Section(name, (previous?.Version ?? 0) + 1, json);
    }

    [LoggerMessage(1016, LogLevel.Error, "Internal error in the console: it shows data from a second ago. "
        + "Please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception);

    // JSON has no line breaks outside of escapes, so the data is one line.
    private static void WriteEvent(PipeWriter output, string name, byte[] json)
    {
        output.Write("event: "u8);
        Encoding.ASCII.GetBytes(name, output);
        output.Write("\ndata: "u8);
        output.Write(json);
        output.Write("\n\n"u8);
    }
}
