using System.Reflection;
using System.Runtime.CompilerServices;
using Flotilla.Testing.Machines;
using Xunit.Sdk;
using Xunit.v3;

namespace Flotilla.Testing.Waiting;

/// <summary>A test that runs in a <see cref="SimulatedWorld"/>, once for each seed. <c>FLOTILLA_SEEDS=1..100</c> chooses others.</summary>
[XunitTestCaseDiscoverer(typeof(SimulatedCase.Discoverer))]
[AttributeUsage(AttributeTargets.Method)]
public sealed class SimulatedFactAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
    : FactAttribute(sourceFilePath, sourceLineNumber)
{
    /// <summary>The seeds, such as <c>1</c>, or <c>1..3,57</c> for one more that has once failed.</summary>
    public string Seeds { get; set; } = SimulatedCase.UsualSeeds;
}

/// <summary>A theory that runs in a <c>SimulatedWorld</c>, once for each seed and each row of data.</summary>
[XunitTestCaseDiscoverer(typeof(SimulatedCase.Discoverer))]
[AttributeUsage(AttributeTargets.Method)]
public sealed class SimulatedTheoryAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
    : TheoryAttribute(sourceFilePath, sourceLineNumber)
{
    /// <inheritdoc cref="SimulatedFactAttribute.Seeds"/>
    public string Seeds { get; set; } = SimulatedCase.UsualSeeds;
}

/// <summary>Has xunit call <see cref="RunSeeds"/> instead of the test's method.</summary>
public sealed class SimulatedCase : XunitTestCase
{
    internal const string UsualSeeds = "1..3";
    private const int ShownLines = 100;

    [Obsolete("Only for xunit's deserializer.")]
    public SimulatedCase()
    {
    }

    private SimulatedCase(IXunitTestMethod method, string name, string id, object?[] arguments)
        : base(method, name, id, @explicit: false, traits: TestIntrospectionHelper.GetTraits(method, null), testMethodArguments: arguments)
    {
    }

    public static void RunSeeds(MethodInfo test, object?[] arguments)
    {
        var own = test.GetCustomAttribute<SimulatedFactAttribute>()?.Seeds ?? test.GetCustomAttribute<SimulatedTheoryAttribute>()!.Seeds;
        own = Quick.IsOn && own == UsualSeeds ? "1" : own;
        var chosen = Environment.GetEnvironmentVariable("FLOTILLA_SEEDS");
        foreach (var seed in (chosen ?? own).Split(',')
            .Select(static range => range.Split("..").Select(int.Parse).ToArray())
            .SelectMany(static ends => Enumerable.Range(ends[0], ends[^1] - ends[0] + 1)))
        {
            var (world, endedAt) = (new SimulatedWorld(seed), default(TimeSpan?));
            try
            {
                world.Run(async () =>
                {
                    var instance = Activator.CreateInstance(test.ReflectedType!);
                    world.AtEnd(async () => await ((instance as IAsyncDisposable)?.DisposeAsync() ?? default));
                    using var disposable = instance as IDisposable;
                    try
                    {
                        var result = test.Invoke(instance, BindingFlags.DoNotWrapExceptions, null, arguments, null);
                        await (result as Task ?? Task.CompletedTask);
                    }
                    finally
                    {
                        endedAt = world.Now;
                    }
                });
            }
            catch (Exception e)
            {
                var lines = world.Transcript.TakeLast(chosen is null ? ShownLines : int.MaxValue);
                TestContext.Current.TestOutputHelper?.WriteLine(string.Join('\n', lines));
                var replay = $"dotnet exec {Path.GetRelativePath(WorkTree.Root, test.Module.Assembly.Location)} -method '*.{test.Name}'";
                throw new XunitException(
                    $"Seed {seed} failed at {(endedAt ?? world.Now).TotalSeconds:F4} s. Replay: FLOTILLA_SEEDS={seed} {replay}", e);
            }
        }
    }

    public override async ValueTask<IReadOnlyCollection<IXunitTest>> CreateTests()
    {
        object?[] arguments = [TestMethod.Method, TestMethodArguments];
        var run = new XunitTestMethod(TestClass, typeof(SimulatedCase).GetMethod(nameof(RunSeeds))!, [], UniqueID);
        var traits = (await base.CreateTests()).Single().Traits;
        return
        [
            new XunitTest(
                this, run, Explicit, null, null, null, null, TestCaseDisplayName, 0, traits, null, arguments, testLabel: null,
                DisableParallelization),
        ];
    }

    /// <summary>Makes one case for each row of data, or one without arguments.</summary>
    public sealed class Discoverer : IXunitTestCaseDiscoverer
    {
        public async ValueTask<IReadOnlyCollection<IXunitTestCase>> Discover(
            ITestFrameworkDiscoveryOptions discoveryOptions, IXunitTestMethod testMethod, IFactAttribute factAttribute)
        {
            List<object?[]> rows = factAttribute is ITheoryAttribute ? [] : [[]];
            foreach (var data in testMethod.DataAttributes)
            {
                rows.AddRange((await data.GetData(testMethod.Method, new DisposalTracker())).Select(static row => row.GetData()));
            }

            return
            [
                .. rows.Select(testMethod.ResolveMethodArguments).Select((row, i) => new SimulatedCase(
                    testMethod,
                    testMethod.GetDisplayName($"{testMethod.TestClass.Class.FullName}.{testMethod.MethodName}", null, row, null),
                    $"{testMethod.UniqueID}-{i}", row)),
            ];
        }
    }
}
