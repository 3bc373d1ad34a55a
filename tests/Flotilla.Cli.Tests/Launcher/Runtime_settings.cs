using System.Runtime.InteropServices;
using System.Text;
using System.Text.Json;

namespace Flotilla.Cli.Tests.Launcher;

/// <summary>The runtime silently ignores a setting that it does not know.</summary>
public sealed class Runtime_settings
{
    [Fact]
    public void The_runtime_knows_each_setting_of_the_garbage_collector()
    {
        Needs.Linux();
        var runtime = File.ReadAllBytes(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), "libcoreclr.so"));
        var config = JsonElement.Parse(File.ReadAllText(Path.ChangeExtension(WorkTree.Program, "runtimeconfig.json")));
        var names = config.GetProperty("runtimeOptions").GetProperty("configProperties").EnumerateObject()
            .Select(static setting => setting.Name).Where(static name => name.StartsWith("System.GC.", StringComparison.Ordinal)).ToList();
        Assert.Contains("System.GC.Gen0MaxBudget", names);

        // The collector looks its settings up by their whole names, so each name that it knows is a C string in its library.
        Assert.DoesNotContain(names, name => runtime.AsSpan().IndexOf(Encoding.ASCII.GetBytes(name + '\0')) < 0);
    }
}
