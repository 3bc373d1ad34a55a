using System.Collections.Concurrent;
using System.Reflection;
using Flotilla.Testing.Servers;
using Xunit.v3;

[assembly: HangLimit]

namespace Flotilla.Testing.Servers;

/// <summary>Cancels a test that hangs, so that it fails under its name. On a manual clock no timeout of the client would end it.</summary>
[AttributeUsage(AttributeTargets.Assembly)]
internal sealed class HangLimitAttribute : BeforeAfterTestAttribute
{
    private readonly ConcurrentDictionary<IXunitTest, Timer> _limits = new();

    public override void Before(MethodInfo methodUnderTest, IXunitTest test) => _limits[test] = new Timer(
        static context => ((ITestContext)context!).CancelCurrentTest(), TestContext.Current, TimeSpan.FromMinutes(5), TimeSpan.Zero);

    public override void After(MethodInfo methodUnderTest, IXunitTest test) => _limits[test].Dispose();
}
