using System.Text.Json;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>A running <c>copy-redis --follow</c>.</summary>
internal sealed class FollowRun : IAsyncDisposable
{
    private readonly CancellationTokenSource _ctrlC = new();
    private readonly Messages _messages = new();
    private readonly Task<CliResult> _running;

    // The length of the messages that earlier waits have consumed.
    private int _seen;

    public FollowRun(Env env, string url, params string[] flags)
        : this(env, [url, "--output", "json", .. flags])
    {
    }

    private FollowRun(Env env, string[] arguments) => _running = RunAsync(env, ["copy-redis", "--follow", .. arguments]);

    /// <summary>The messages after the one that was last waited for.</summary>
    public string NewMessages => _messages.ToString()[_seen..];

    /// <summary>Starts a command that prints its report as text, and not as JSON.</summary>
    public static FollowRun WithText(Env env, params string[] arguments) => new(env, arguments);

    /// <summary>Waits for each text in turn.</summary>
    public async Task SaysAsync(params string[] texts)
    {
        foreach (var text in texts)
        {
            await _messages.Changed.UntilAsync(
                () => _messages.HasEnded || NewMessages.Contains(text, StringComparison.Ordinal), () => $"\"{text}\" in: {_messages}");
            var index = NewMessages.IndexOf(text, StringComparison.Ordinal);
            Assert.True(index >= 0, $"it ended without \"{text}\": {_messages}");
            _seen += index + text.Length;
        }
    }

    /// <summary>Presses Ctrl-C.</summary>
    public Task InterruptAsync() => _ctrlC.CancelAsync();

    /// <summary>Waits until the command exits.</summary>
    public async Task<CliResult> EndsAsync(int exit)
    {
        await _messages.Changed.UntilAsync(() => _messages.HasEnded, () => $"the end of: {_messages}");
        var result = await _running;
        Assert.True(result.Exit == exit, $"exit code {result.Exit}: {result.Err}{result.Out}");
        return result;
    }

    /// <summary>Presses Ctrl-C, and returns the report.</summary>
    public async Task<CopyReport> FinishAsync(int exit)
    {
        await InterruptAsync();
        return JsonSerializer.Deserialize<CopyReport>((await EndsAsync(exit)).Out, JsonSerializerOptions.Web)!;
    }

    public async ValueTask DisposeAsync()
    {
        await InterruptAsync();
        await _messages.Changed.UntilAsync(() => _messages.HasEnded, () => $"the end of: {_messages}");
        await _messages.DisposeAsync();
        _ctrlC.Dispose();
    }

    private async Task<CliResult> RunAsync(Env env, string[] arguments)
    {
        try
        {
            return await Terminal.RunUntilAsync(arguments, env, null, _messages, _ctrlC.Token);
        }
        finally
        {
            _messages.End();
        }
    }

    // Standard error, which the test reads while the command writes it.
    private sealed class Messages : StringWriter
    {
        private readonly Lock _gate = new();
        private volatile bool _hasEnded;

        public Notifier Changed { get; } = new();

        public bool HasEnded => _hasEnded;

        public void End()
        {
            _hasEnded = true;
            Changed.Notify();
        }

        public override void WriteLine(string? value) => Write($"{value}\n");

        public override void Write(string? value)
        {
            lock (_gate)
            {
                base.Write(value);
            }

            Changed.Notify();
        }

        public override string ToString()
        {
            lock (_gate)
            {
                return base.ToString();
            }
        }
    }
}
