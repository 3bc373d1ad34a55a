namespace Flotilla.Cli.Commands;

/// <summary>
/// Stops a child process when its parent exits, for whatever reason. The parent holds the other end of the child's standard input, and the
/// kernel closes it when the parent exits. Lines on standard input are messages for the child. (PR_SET_PDEATHSIG would track the parent's
/// thread, not its process.)
/// </summary>
internal static class InputMonitor
{
    /// <summary>
    /// Returns a source that is cancelled when the shell is asked to stop. With <paramref name="stopsWithInput"/>, it is also cancelled
    /// when standard input ends.
    /// </summary>
    /// <param name="stopsWithInput">Whether a parent process holds standard input.</param>
    /// <param name="shell">The child's shell.</param>
    /// <param name="onLine">Handles the lines; null to ignore them.</param>
    public static CancellationTokenSource Start(bool stopsWithInput, Shell shell, Action<string>? onLine = null)
    {
        var stop = CancellationTokenSource.CreateLinkedTokenSource(shell.Stop);
        if (stopsWithInput)
        {
            // A separate thread, because reading a pipe blocks the thread.
            new Thread(() =>
            {
                try
                {
                    using var input = new StreamReader(shell.StdIn());
                    while (input.ReadLine() is { } line)
                    {
                        onLine?.Invoke(line);
                    }

                    stop.Cancel();
                }
                catch (Exception end) when (end is IOException or UnauthorizedAccessException or ObjectDisposedException)
                {
                    // The command has already ended, or the pipe broke: there is nothing to stop.
                }
            })
            { IsBackground = true, Name = "parent watch" }.Start();
        }

        return stop;
    }
}
