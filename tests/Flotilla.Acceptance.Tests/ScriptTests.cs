using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Text;

namespace Flotilla.Acceptance.Tests;

/// <summary>
/// Runs the scripts of <c>tests/acceptance</c>, which contain the commands from the READMEs of earlier programs. Each script has its own
/// folder and network. They mostly wait, so two run at a time, one of each class.
/// </summary>
public abstract class ScriptTests(ITestOutputHelper output)
{
    /// <summary>These take about as long as all others together. The two that pack or publish the program must stay in one class.</summary>
    protected static readonly string[] FirstHalf = ["kv-on-raft-library.sh", "modes.sh", "unified.sh", "workers.sh"];

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(8);

    private static string Folder { get; } = Path.GetFullPath(Path.Combine(Path.GetDirectoryName(Here())!, "..", "acceptance"));

    /// <summary>All other scripts.</summary>
    protected static IEnumerable<string> SecondHalf =>
        Directory.GetFiles(Folder, "*.sh").Select(static path => Path.GetFileName(path)!)
            .Except(FirstHalf, StringComparer.Ordinal).Order(StringComparer.Ordinal);

    protected async Task RunAsync(string script)
    {
        using var process = Process.Start(new ProcessStartInfo("bash", [Path.Combine(Folder, script)])
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            RedirectStandardInput = true,
            UseShellExecute = false,
        })!;
        var said = new StringBuilder();
        process.OutputDataReceived += (_, line) => Hear(said, line.Data);
        process.ErrorDataReceived += (_, line) => Hear(said, line.Data);
        process.BeginOutputReadLine();
        process.BeginErrorReadLine();
        process.StandardInput.Close();
        using var patience = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        patience.CancelAfter(Patience);
        try
        {
            await process.WaitForExitAsync(patience.Token);
        }
        catch (OperationCanceledException e)
        {
            process.Kill(entireProcessTree: true);
            throw new TimeoutException($"{script} did not end within {Patience}; it said:\n{said}", e);
        }

        output.WriteLine(said.ToString());
        Assert.True(process.ExitCode == 0, said.ToString());
        Assert.EndsWith("accepted\n", said.ToString(), StringComparison.Ordinal);
    }

    private static void Hear(StringBuilder into, string? line)
    {
        if (line is not null)
        {
            lock (into)
            {
                into.Append(line).Append('\n');
            }
        }
    }

    private static string Here([CallerFilePath] string here = "") => here;
}

/// <summary>Runs half of the scripts, one after the other.</summary>
public sealed class FirstScriptTests(ITestOutputHelper output) : ScriptTests(output)
{
    public static TheoryData<string> Scripts => [.. FirstHalf];

    [Theory]
    [MemberData(nameof(Scripts))]
    public Task Every_command_of_the_readme_works_as_written(string script) => RunAsync(script);
}

/// <summary>Runs the other scripts, one after the other.</summary>
public sealed class OtherScriptTests(ITestOutputHelper output) : ScriptTests(output)
{
    public static TheoryData<string> Scripts => [.. SecondHalf];

    [Theory]
    [MemberData(nameof(Scripts))]
    public Task Every_command_of_the_readme_works_as_written(string script) => RunAsync(script);
}
