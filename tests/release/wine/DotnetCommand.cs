// Stands in for dotnet.exe, which NuGet's packages of the runtime lack: `dotnet PROGRAM.dll ARGUMENT…` runs a program in this process.
using System.Reflection;

var program = Path.GetFullPath(args[0]);
AppContext.SetData("APP_CONTEXT_BASE_DIRECTORY", Path.GetDirectoryName(program) + Path.DirectorySeparatorChar);
var assembly = Assembly.LoadFrom(program);
Assembly.SetEntryAssembly(assembly);
return (int)assembly.EntryPoint!.Invoke(null, [args[1..]])!;
